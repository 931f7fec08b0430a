"""Connects TUN devices and delays every IPv4 packet between them, for kernels without netem.

Usage: delay.py HOSTS DELAY_MICROSECONDS

Creates the devices host1 to hostN in the current network namespace, prints a line, and forwards until standard input is closed.
A packet goes to the device whose number is the last byte of its destination address.
"""

import fcntl
import os
import select
import struct
import sys
import time
from collections import deque

# From linux/if_tun.h.
TUNSETIFF = 0x400454CA
TUNSETOFFLOAD = 0x400454D0
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000
IFF_VNET_HDR = 0x4000
TUN_F_CSUM = 0x01
TUN_F_TSO4 = 0x02

# The virtio header that precedes each packet.
HEADER_BYTES = 10
DESTINATION_HOST = HEADER_BYTES + 19
MAX_PACKET_BYTES = HEADER_BYTES + 65535


def create_device(name: str) -> int:
    """With segmentation offload, as on a network card, so that up to 64 KiB of a stream cost one read and one write."""
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI | IFF_VNET_HDR))
    fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
    return device


def forward(devices: dict[int, int], delay: float) -> None:
    """TCP's windows bound the packets in flight."""
    in_flight: deque[tuple[float, int, bytes]] = deque()
    stdin = sys.stdin.fileno()
    sources = [stdin, *devices.values()]
    while True:
        # Unlike poll and epoll, select has a timeout in microseconds.
        timeout = max(0.0, in_flight[0][0] - time.monotonic()) if in_flight else None
        for source in select.select(sources, [], [], timeout)[0]:
            if source == stdin:
                return
            packet = os.read(source, MAX_PACKET_BYTES)
            is_ipv4 = packet[HEADER_BYTES] >> 4 == 4
            if is_ipv4 and packet[DESTINATION_HOST] in devices:
                in_flight.append((time.monotonic() + delay, devices[packet[DESTINATION_HOST]], packet))
        now = time.monotonic()
        while in_flight and in_flight[0][0] <= now:
            _, target, packet = in_flight.popleft()
            os.write(target, packet)


def main() -> None:
    hosts, delay_microseconds = map(int, sys.argv[1:])
    devices = {number: create_device(f"host{number}") for number in range(1, hosts + 1)}
    print("ready", flush=True)
    forward(devices, delay_microseconds / 1e6)


if __name__ == "__main__":
    main()

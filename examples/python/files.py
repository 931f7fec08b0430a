"""Reads the files of a stopped cluster with nothing but what docs/formats says, and checks every checksum on the way.

    python files.py tidemill-data                 # what is in the segments of each bookie, and in the log of the quorum
    python files.py tidemill-data --expect hello  # fails unless this value of a record is on every bookie

Not a tool: `tidemill bookie inspect` is one. It shows that the data is yours, also without this project's code.
"""

import argparse
import pathlib
import struct
from collections import Counter

KINDS = {1: "data", 2: "state", 3: "barrier", 4: "index", 5: "lost"}
RAFT = {1: "blank", 2: "command", 3: "membership", 4: "mark"}


def table():
    for c in range(256):
        for _ in range(8):
            c = (c >> 1) ^ (0x82F63B78 if c & 1 else 0)
        yield c


TABLE = tuple(table())


def crc(data):
    """CRC-32C."""
    c = 0xFFFFFFFF
    for byte in data:
        c = TABLE[(c ^ byte) & 255] ^ (c >> 8)
    return c ^ 0xFFFFFFFF


def need(so, what):
    if not so:
        raise SystemExit(f"error: {what} is not as docs/formats says")


def unpack(form, data, at=0):
    return struct.unpack_from(form, data, at)


def varint(data, at):
    """A zigzag number and what is behind it."""
    value = shift = 0
    while True:
        byte = data[at]
        at += 1
        value |= (byte & 127) << shift
        shift += 7
        if byte < 128:
            return (value >> 1) ^ -(value & 1), at


def sized(data, at):
    length, at = varint(data, at)
    return (None, at) if length < 0 else (data[at : at + length], at + length)


def batches(body):
    """record-batch.md: the values of the records; those of compressed batches are left alone."""
    at = 0
    while at < len(body):
        length, _, magic, check, attributes = unpack(">iibIH", body, at + 8)
        end = at + 12 + length
        need(magic == 2 and crc(body[at + 21 : end]) == check, "a record batch")
        (count,) = unpack(">i", body, at + 57)
        at += 61
        for _ in range(0 if attributes & 7 else count):
            size, at = varint(body, at)
            behind = at + size
            _, at = varint(body, at + 1)
            _, at = varint(body, at)
            _, at = sized(body, at)
            value, at = sized(body, at)
            headers, at = varint(body, at)
            for _ in range(2 * headers):
                _, at = sized(body, at)
            need(at == behind, "a record")
            yield value
        at = end


def entry(data):
    """entry.md and envelope.md: ledger, entry, kind, values of its records."""
    magic, version, _, head, ledger, number, _, _, length, of_body, of_head = unpack(">HBBIQqqQIII", data)
    envelope, body = data[52 : 52 + head], data[52 + head :]
    need((magic, version, length) == (0x5445, 1, len(body)), "an entry")
    need(crc(body) == of_body and crc(data[:48] + envelope) == of_head, "the digest of an entry")
    kind = KINDS.get(envelope[1])
    need(envelope[0] == 1 and kind, "an envelope")
    return ledger, number, kind, list(batches(body)) if kind == "data" else []


def block(data):
    """block.md: what `entry` returns, for each of its entries."""
    magic, version, _, length, ledger, first, _, entries, _, _, _, check = unpack(">2sBBIQqqIIIII", data)
    need((magic, version) == (b"TB", 1) and crc(data[:48] + data[52:]) == check, "a block")
    values, at = batches(data[52 + length :]), 52

    def numbers(count):
        """Reads so many numbers of the side table, and returns the last one."""
        nonlocal at
        value = None
        for _ in range(count):
            value, at = varint(data, at)
        return value

    numbers(4)
    for number in range(first, first + entries):
        count = numbers(1) if numbers(1) & 1 else 1
        numbers(1)
        records = 0
        for _ in range(count):
            producer = numbers(1)
            numbers(0 if producer >> 2 else 3)
            records += numbers(1) if producer & 2 else 1
            numbers(producer & 1)
        yield ledger, number, "data", [next(values) for _ in range(records)]
    need(at == 52 + length and not list(values), "the side table of a block")


def framed(path, magic):
    """bookie-directory.md: the body of a cookie or control file."""
    data = path.read_bytes()
    (length,) = unpack(">I", data, 8)
    need(data[:4] == magic and len(data) == 16 + length, path)
    need(unpack(">I", data, 12 + length)[0] == crc(data[:-4]), path)
    return data[12:-4]


def segment(path, uuid):
    """segment.md: every entry with its place in the file, and how many the footer counts."""
    data = path.read_bytes()
    need(data[:4] == b"TMSG" and data[24:40] == uuid and unpack(">I", data, 56)[0] == crc(data[:56]), path)
    found, at = {}, 4096
    while data[at : at + 4] == b"TMGR":
        length, count = unpack(">II", data, at + 32)
        end = at + 48 + length
        need(unpack(">I", data, at + 44)[0] == crc(data[at : at + 44] + data[at + 48 : end]), f"a group of {path}")
        at += 48
        for _ in range(count):
            kind, size = data[at], unpack(">I", data, at + 4)[0]
            content = data[at + 8 : at + 8 + size]
            for ledger, number, *rest in [entry(content)] if kind in (1, 2) else block(content) if kind == 6 else []:
                found[ledger, number] = rest
            if kind == 5:
                found = {key: rest for key, rest in found.items() if key[0] != unpack(">Q", content)[0]}
            at += 8 + size
        at = (end + 4095) // 4096 * 4096
    footer = data[-4096:]
    need(footer[:4] == b"TMFT" and unpack(">I", footer, 80)[0] == crc(footer[:80]), f"the footer of {path}")
    rows, _, _, index_at = unpack(">IQQQ", footer, 28)
    need((rows, index_at) == (len(found), at), f"what the footer of {path} counts")
    return found


def bookie(folder):
    framed(folder / "cookie", b"TMCK")
    control, found = framed(folder / "control", b"TMCT"), {}
    for at in range(24, len(control), 21):
        (number,) = unpack(">I", control, at)
        if control[at + 20] & 1:  # sealed
            found |= segment(folder / f"{number:08x}.seg", control[at + 4 : at + 20])
    return found


def quorum(folder):
    """raft-log.md: how many records of which kind."""
    kinds = Counter()
    for path in sorted((folder / "log").glob("*.log")):
        data, at = path.read_bytes(), 64
        need(data[:8] == b"TMMDRLOG" and unpack("<I", data, 60)[0] == crc(data[:60]), path)
        while at + 40 <= len(data) and data[at + 8]:
            length, check = unpack("<II", data, at)
            need(crc(data[at + 8 : at + 40 + length]) == check, f"a record of {path}")
            kinds[RAFT[data[at + 8]]] += 1
            at += (40 + length + 7) // 8 * 8
    return kinds


def main():
    args = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    args.add_argument("data", type=pathlib.Path, help="data directory of `tidemill up`, which must not run")
    args.add_argument("--expect", help="a value that has to be there")
    args = args.parse_args()
    for folder in sorted(args.data.glob("meta-*")):
        print(folder.name, dict(quorum(folder)))
    for folder in sorted(args.data.glob("bookie-*")):
        found = bookie(folder)
        values = [value for _, some in found.values() for value in some]
        print(folder.name, dict(Counter(kind for kind, _ in found.values())), len(values), "records")
        if args.expect and args.expect.encode() not in values:
            raise SystemExit(f"error: {args.expect!r} is not on {folder.name}")


if __name__ == "__main__":
    main()

import { isIP } from "node:net";
import { Channel, connectivityState, type ChannelCredentials, type ChannelInterface } from "@grpc/grpc-js";
import { loadCredentials } from "./credentials.js";
import type { Settings } from "./settings.js";

/** grpc-js would wait forever for a server that accepts a connection and then stays silent. */
const CONNECT_TIMEOUT_MS = 20_000;
/** A record can have 64 MiB if its producer compressed it. */
const MAX_MESSAGE_BYTES = 65 << 20;

/** A gRPC channel to one of the servers, which moves on to the next one if that cannot be reached. */
export class FailoverChannel implements ChannelInterface {
  readonly credentials: ChannelCredentials;
  private opened = 0;
  private serverName = "";
  private current: Channel;
  private connectTimer: NodeJS.Timeout | undefined;

  constructor(private readonly settings: Settings) {
    this.credentials = loadCredentials(settings, () => this.serverName);
    this.current = this.open();
  }

  createCall: ChannelInterface["createCall"] = (...args) => {
    const state = this.getConnectivityState(false);
    if (state === connectivityState.TRANSIENT_FAILURE && this.settings.servers.length > 1) this.replace();
    if (state === connectivityState.READY) this.clearTimer();
    else if (state !== connectivityState.SHUTDOWN) {
      this.connectTimer ??= setTimeout(() => {
        this.clearTimer();
        if (this.getConnectivityState(false) !== connectivityState.READY) this.replace();
      }, CONNECT_TIMEOUT_MS).unref();
    }
    return this.current.createCall(...args);
  };
  getTarget: ChannelInterface["getTarget"] = () => this.current.getTarget();
  getChannelzRef: ChannelInterface["getChannelzRef"] = () => this.current.getChannelzRef();
  getConnectivityState: ChannelInterface["getConnectivityState"] = (connect) =>
    this.current.getConnectivityState(connect);
  watchConnectivityState: ChannelInterface["watchConnectivityState"] = (...args) =>
    this.current.watchConnectivityState(...args);

  close(): void {
    this.clearTimer();
    this.current.close();
  }

  private clearTimer(): void {
    clearTimeout(this.connectTimer);
    this.connectTimer = undefined;
  }

  private replace(): void {
    this.close();
    this.current = this.open();
  }

  private open(): Channel {
    const { servers, tlsServerName } = this.settings;
    const server = servers[this.opened++ % servers.length] ?? "";
    this.serverName = tlsServerName || server.replace(/^\[|\]?:\d+$/g, "");
    return new Channel(`dns:${server}`, this.credentials, {
      "grpc.keepalive_time_ms": 10_000,
      "grpc.keepalive_timeout_ms": 10_000,
      "grpc.initial_reconnect_backoff_ms": 100,
      // grpc-js adds up to a fifth as jitter.
      "grpc.max_reconnect_backoff_ms": 4000,
      "grpc.dns_min_time_between_resolutions_ms": 5000,
      "grpc.max_receive_message_length": MAX_MESSAGE_BYTES,
      "grpc.max_send_message_length": MAX_MESSAGE_BYTES,
      "grpc.enable_retries": 0,
      "grpc.service_config_disable_resolution": 1,
      "grpc.use_local_subchannel_pool": 1,
      "grpc-node.flow_control_window": 8 << 20,
      // TLS forbids an IP address as the indicated name. The certificate is still checked against the address.
      "grpc.ssl_target_name_override": isIP(this.serverName) ? "tidemill.invalid" : this.serverName,
    });
  }
}

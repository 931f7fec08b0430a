import { Channel, connectivityState, type ChannelCredentials, type ChannelInterface } from "@grpc/grpc-js";
import type { Settings } from "./settings.js";

/** grpc-js would wait forever for a server that accepts a connection and then stays silent. */
const CONNECT_TIMEOUT_MS = 20_000;
/** A record can have 64 MiB if its producer compressed it. */
const MAX_MESSAGE_BYTES = 65 << 20;

/** A gRPC channel to one of the servers, which moves on to the next one if that cannot be reached. */
export class FailoverChannel implements ChannelInterface {
  private opened = 0;
  private current: Channel;
  private connectTimer: NodeJS.Timeout | undefined;

  constructor(
    private readonly settings: Settings,
    readonly credentials: ChannelCredentials,
  ) {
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
    return new Channel(`dns:${servers[this.opened++ % servers.length] ?? ""}`, this.credentials, {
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
      ...(tlsServerName ? { "grpc.ssl_target_name_override": tlsServerName } : {}),
    });
  }
}

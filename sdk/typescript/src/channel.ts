import { isIP } from "node:net";
import { Channel, connectivityState, type ChannelInterface } from "@grpc/grpc-js";
import { Credentials } from "./credentials.js";
import { deferCall } from "./deferred-call.js";
import { allowDraining } from "./draining.js";
import { directFailure, proxyFor, splitServer, type HttpProxy } from "./proxy.js";
import type { Settings } from "./settings.js";

/** grpc-js would wait forever for a server that accepts a connection and then stays silent. */
const CONNECT_TIMEOUT_MS = 20_000;
/** A record can have 64 MiB if its producer compressed it. */
const MAX_MESSAGE_BYTES = 65 << 20;

/**
 * A gRPC channel to one of the servers. A channel of grpc-js has a fixed server, proxy and certificates, so this one
 * replaces it when a new connection needs others. Stubs keep working, because they only know this one.
 */
export class FailoverChannel implements ChannelInterface {
  private readonly credentials: Credentials;
  private readonly proxies: (HttpProxy | undefined)[];
  private readonly closing = new AbortController();
  private serverIndex = 0;
  /** The proxy that `current` uses. */
  private proxy: HttpProxy | undefined;
  private current: Channel;
  /** Set while a direct connection is tried. */
  private choosingRoute: Promise<void> | undefined;
  private connectTimer: NodeJS.Timeout | undefined;

  constructor(private readonly settings: Settings) {
    this.credentials = new Credentials(settings);
    this.proxies = settings.servers.map((server) => proxyFor(server, (message) => this.warn(message)));
    this.current = this.open();
  }

  createCall: ChannelInterface["createCall"] = (...args) => {
    this.prepare();
    if (!this.choosingRoute || this.closing.signal.aborted) return this.current.createCall(...args);
    return deferCall(this.choosingRoute, args[1], () => this.current.createCall(...args));
  };
  getTarget: ChannelInterface["getTarget"] = () => this.current.getTarget();
  getChannelzRef: ChannelInterface["getChannelzRef"] = () => this.current.getChannelzRef();
  getConnectivityState: ChannelInterface["getConnectivityState"] = (connect) => {
    if (connect && this.current.getConnectivityState(false) === connectivityState.IDLE) this.prepare();
    return this.current.getConnectivityState(connect && !this.choosingRoute);
  };
  watchConnectivityState: ChannelInterface["watchConnectivityState"] = (...args) =>
    this.current.watchConnectivityState(...args);

  /** Moves to a new connection if a file has changed. Running calls finish on the old one. */
  reloadFiles(): void {
    if (!this.closing.signal.aborted && this.credentials.reload()) this.replace();
  }

  close(): void {
    this.closing.abort();
    this.clearTimer();
    // A closed channel throws for a new call, so the deferred ones must begin first.
    if (this.choosingRoute) void this.choosingRoute.then(() => this.current.close());
    else this.current.close();
  }

  private get server(): string {
    return this.settings.servers[this.serverIndex] ?? "";
  }

  /** If the next call needs a new connection, this chooses its server, its files and its route. */
  private prepare(): void {
    if (this.choosingRoute || this.closing.signal.aborted) return;
    const state = this.current.getConnectivityState(false);
    if (state === connectivityState.READY || state === connectivityState.SHUTDOWN) {
      this.clearTimer();
      return;
    }
    if (state !== connectivityState.CONNECTING) {
      if (state === connectivityState.TRANSIENT_FAILURE && this.settings.servers.length > 1) this.nextServer();
      this.reloadFiles();
      const proxy = this.proxies[this.serverIndex];
      if (proxy) this.choosingRoute = this.chooseRoute(proxy);
    }
    this.watchConnecting();
  }

  private watchConnecting(): void {
    this.connectTimer ??= setTimeout(() => {
      this.clearTimer();
      if (this.current.getConnectivityState(false) !== connectivityState.READY) this.nextServer();
    }, CONNECT_TIMEOUT_MS).unref();
  }

  private async chooseRoute(proxy: HttpProxy): Promise<void> {
    this.clearTimer();
    const failure = await directFailure(this.server, this.closing.signal);
    this.choosingRoute = undefined;
    if (this.closing.signal.aborted) return;
    const route = failure === undefined ? undefined : proxy;
    if (route !== this.proxy) {
      if (failure) this.warn(`using the proxy ${proxy.address}, because a direct connection failed: ${failure}`);
      this.proxy = route;
      this.replace();
    }
    this.watchConnecting();
    this.current.getConnectivityState(true);
  }

  private warn(message: string): void {
    this.settings.logger.warn(`tidemill: ${message}`);
  }

  private clearTimer(): void {
    clearTimeout(this.connectTimer);
    this.connectTimer = undefined;
  }

  private nextServer(): void {
    this.serverIndex = (this.serverIndex + 1) % this.settings.servers.length;
    this.proxy = undefined;
    this.replace();
  }

  private replace(): void {
    this.clearTimer();
    const previous = this.current;
    this.current = this.open();
    previous.close();
  }

  private open(): Channel {
    const { server, proxy } = this;
    const serverName = this.settings.tlsServerName || splitServer(server).host;
    const channel = new Channel(`dns:${proxy?.address ?? server}`, this.credentials.forChannel(serverName), {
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
      "grpc.ssl_target_name_override": isIP(serverName) ? "tidemill.invalid" : serverName,
      // grpc-js would send every connection to the proxy in the environment.
      "grpc.enable_http_proxy": 0,
      ...(proxy && { "grpc.http_connect_target": `dns:${server}`, "grpc.default_authority": server }),
      ...(proxy?.login && { "grpc.http_connect_creds": proxy.login }),
    });
    allowDraining(channel, this.closing.signal);
    return channel;
  }
}

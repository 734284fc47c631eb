// Assembles the client with live data from a Socket (socket.ts), a Store for variables and views (store.ts), shared watches
// (watches.ts), subscriptions (subscriptions.ts) and the plain requests (calls.ts). The store is the "thin" one (thin.ts), which keeps
// no replica, unless the option `offline` wraps it in a store that keeps data in the browser (offline/).

import { callsOver, type HttpClient } from "./calls.js";
import type { Observer, StreamRef } from "./schema.js";
import { type Connection, Socket, type SocketOptions } from "./socket.js";
import type { Store } from "./store.js";
import {
  logError,
  observe,
  type ObserveOptions,
  type OnError,
  type StreamEvent,
  subscribe,
  type SubscribeOptions,
} from "./subscriptions.js";
import { ThinStore } from "./thin.js";
import type { LiveRef } from "./variables.js";
import { Watches } from "./watches.js";

/** Settings of a client with live data. */
export type ClientOptions = SocketOptions;

/** Replaces the default (thin) store. The entry point `@martinelli/client/offline` provides an implementation. */
export type Offline<S> = (thin: Store, options: ClientOptions) => S;

/** A client with one WebSocket. Each subscription returns a function that stops it, and resumes automatically after a lost connection. */
export interface Client<S = Store | undefined> extends HttpClient {
  /**
   * Reports the value of a variable, a view or a page, and each later one. This client's writes of the variable show at once.
   *
   * `onReset` says that the user may have changed: stop showing the value. With it, a watch that has failed begins again at the next login.
   */
  watch<T>(ref: LiveRef<T>, onValue: (value: T) => void, onError?: OnError, onReset?: () => void): () => void;
  /** Returns the value that the watchers of a reference have now, if there is one. */
  peek<T>(ref: LiveRef<T>): T | undefined;
  /** Reports the events of a stream, in order and once each. */
  subscribe<E>(ref: StreamRef<E>, onEvent: (event: StreamEvent<E>) => void, options?: SubscribeOptions): () => void;
  /** Lets grains call `handlers`. Calls are lost while there is no connection. */
  observe<I>(kind: Observer<I>, handlers: NoInfer<I>, options: ObserveOptions<I>): () => void;
  readonly connection: Connection;
  /** Reports each change of `connection`. */
  onConnection(listener: (connection: Connection) => void): () => void;
  /** Connects again with the current token. Call it when the user has signed in or out: watches and hooks then drop their values. */
  reconnect(): void;
  /** Ends all subscriptions, and fails the requests that wait. */
  close(): void;
  /** The store that the option `offline` has made. */
  readonly offline: S;
  readonly [socketKey]?: unknown;
}

/** The property under which a client keeps its socket, for the other entry points of this package. */
export const socketKey = Symbol();

/** Creates a client with live data. It connects at its first use. */
export function createClient<S extends Store | undefined = undefined>(
  options: ClientOptions & { offline?: Offline<S> | undefined },
): Client<S> {
  const socket = new Socket(options);
  const thin = new ThinStore(socket, options.timeout);
  const offline = options.offline?.(thin, options);
  const store = offline ?? thin;
  socket.audience.owner = offline?.user;
  const watches = new Watches(store, socket.audience);
  return {
    ...callsOver(options, socket, store),
    [socketKey]: socket,
    watch: (ref, onValue, onError = logError, onReset) => watches.add(ref, { onValue, onError, onReset }),
    peek: (ref) => watches.peek(ref),
    subscribe: (ref, onEvent, settings) => subscribe(socket, ref, onEvent, settings),
    observe: (kind, handlers, settings) => observe(socket, kind, handlers, settings),
    get connection() {
      return socket.connection;
    },
    onConnection: (listener) => socket.listen(() => listener(socket.connection)),
    reconnect: () => socket.reconnect(),
    close() {
      offline?.close();
      thin.close();
    },
    offline: offline as S,
  };
}

// What lib/ uses of Node, so that type-checking it needs no npm package. Not shipped.

declare module "node:async_hooks" {
  class AsyncLocalStorage<Store> {
    run<T>(store: Store, callback: () => T): T;
    getStore(): Store | undefined;
  }
}

declare module "node:child_process" {
  function spawnSync(
    file: string,
    args: string[],
    options: { encoding: "utf8"; timeout: number },
  ): { status: number | null; stdout: string; stderr: string; error?: Error };
}

declare module "node:crypto" {
  function randomUUID(): string;
  function createHash(name: "sha256"): { update(text: string): { digest(as: "hex"): string } };
}

declare module "node:fs" {
  function existsSync(path: string): boolean;
  function readFileSync(path: string, encoding: "utf8"): string;
}

declare module "node:http" {
  class Agent {
    constructor(options: { keepAlive: boolean; timeout: number; ca?: string });
  }
  interface Socket {
    once(event: "connect" | "secureConnect", listener: () => void): this;
  }
  interface Request {
    reusedSocket: boolean;
    on(event: "error", listener: (error: Error) => void): this;
    on(event: "socket", listener: (socket: Socket) => void): this;
    on(event: "response", listener: (response: Response) => void): this;
    destroy(error: Error): void;
    end(body?: string | Uint8Array): void;
  }
  interface Response {
    statusCode: number;
    headers: Record<string, string | undefined>;
    on(event: "data", listener: (part: Uint8Array) => void): this;
    on(event: "error", listener: (error: Error) => void): this;
    on(event: "end", listener: () => void): this;
  }
  function request(
    url: URL,
    options: {
      agent: Agent;
      method: string;
      path: string;
      headers: Record<string, string>;
      signal?: AbortSignal;
    },
  ): Request;
}

declare module "node:https" {
  export * from "node:http";
}

declare module "node:os" {
  function homedir(): string;
}

declare module "node:path" {
  function join(...parts: string[]): string;
  function relative(from: string, to: string): string;
}

declare module "node:timers/promises" {
  function setImmediate(): Promise<void>;
  function setTimeout<T>(ms: number, value: T, options: { signal?: AbortSignal }): Promise<T>;
}

declare module "node:url" {
  function fileURLToPath(url: string): string;
  function pathToFileURL(path: string): URL;
}

declare module "node:util" {
  function inspect(value: unknown): string;
  const types: {
    isDate(value: unknown): value is Date;
    isUint8Array(value: unknown): value is Uint8Array;
  };
}

declare module "node:zlib" {
  function deflateSync(text: string): { toString(encoding: "base64url"): string };
  function inflateSync(data: Uint8Array): Uint8Array;
}

declare const __dirname: string;
declare const Buffer: {
  byteLength(text: string): number;
  concat(parts: Uint8Array[]): Uint8Array;
  from(text: string, encoding: "base64"): Uint8Array;
  from(data: Uint8Array): { toString(encoding: "base64"): string };
};
declare const process: {
  argv: string[];
  env: Record<string, string | undefined>;
  execPath: string;
  stdout: { write(text: string, done: () => void): void };
  stderr: typeof process.stdout;
  exit(status: number): never;
  on(event: string, listener: (value: unknown) => void): void;
  off(event: string, listener: () => void): void;
};

// What loader.cjs uses of Node, so that type-checking it needs no npm package.

declare module "node:async_hooks" {
  class AsyncLocalStorage {
    run<T>(store: string, callback: () => T): T;
    getStore(): string | undefined;
  }
}

declare module "node:fs" {
  function existsSync(path: string): boolean;
}

declare module "node:http" {
  class Agent {
    constructor(options: { keepAlive: boolean; maxSockets: number });
  }
  interface Request {
    on(event: "error", listener: (error: Error) => void): this;
    end(body?: string | Uint8Array): void;
  }
  interface Response {
    statusCode: number;
    headers: Record<string, string>;
    on(event: "data", listener: (part: Uint8Array) => void): this;
    on(event: "end", listener: () => void): this;
  }
  function request(
    options: { host: string; port: string; agent: Agent; method: string; path: string },
    listener: (response: Response) => void,
  ): Request;
}

declare module "node:path" {
  function resolve(...parts: string[]): string;
}

declare module "node:url" {
  function pathToFileURL(path: string): { href: string };
}

declare module "node:util" {
  function inspect(value: unknown): string;
}

declare const Buffer: { concat(parts: Uint8Array[]): Uint8Array };
declare const console: { error(value: unknown): void };
declare const process: {
  env: Record<string, string | undefined>;
  stdout: { _handle?: { setBlocking?(isBlocking: boolean): void } };
  stderr: typeof process.stdout;
  cwd(): string;
  exit(status: number): never;
  on(event: "uncaughtException" | "beforeExit", listener: (error: unknown) => void): void;
};

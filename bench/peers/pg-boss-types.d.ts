// What pg-boss.mjs uses of its modules, so that it is checked where they are not installed.

declare module "node:fs" {
  export function readFileSync(file: string | number, encoding: "utf8"): string;
}

declare module "node:process" {
  export const argv: string[];
  export const env: Record<string, string>;
  export function exit(): never;
}

declare module "pg-boss" {
  export type Job = { id: string; data: { body: string } };

  export class PgBoss {
    constructor(options: { connectionString: string; openTelemetry: { enabled: boolean } });
    start(): Promise<PgBoss>;
    stop(): Promise<void>;
    getDb(): { executeSql(text: string): Promise<unknown> };
    createQueue(name: string, options: { policy: string }): Promise<void>;
    insert(name: string, jobs: { data: Job["data"]; singletonKey?: string }[]): Promise<unknown>;
    work(name: string, options: object, handler: (jobs: Job[]) => Promise<unknown>): Promise<string>;
  }
}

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

  export default class PgBoss {
    constructor(database: string);
    start(): Promise<PgBoss>;
    createQueue(name: string): Promise<void>;
    insert(jobs: { name: string; data: Job["data"] }[]): Promise<void>;
    work(name: string, options: object, handler: (jobs: Job[]) => Promise<unknown>): Promise<string>;
    fetch(name: string, options: { batchSize: number }): Promise<Job[]>;
    complete(name: string, ids: string[]): Promise<void>;
    getQueueSize(name: string, options: { before: string }): Promise<number>;
  }
}

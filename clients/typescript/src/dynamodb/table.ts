// What the inbox and the outbox need of a table.

import {
  type AttributeValue,
  DeleteItemCommand,
  DynamoDBClient,
  GetItemCommand,
  QueryCommand,
  ScanCommand,
  type TransactionCanceledException,
  type TransactWriteItem,
  TransactWriteItemsCommand,
} from "@aws-sdk/client-dynamodb";
import { sleep } from "../waiting.js";

export type Item = Record<string, AttributeValue>;
export type Writes = readonly TransactWriteItem[];

export const CONDITION_FAILED = "ConditionalCheckFailed";
// The SDK does not retry a cancelled transaction.
const TEMPORARY = [
  "None",
  "TransactionConflict",
  "ThrottlingError",
  "ProvisionedThroughputExceeded",
];
const ATTEMPTS = 8;
// By default the SDK waits for a lost answer without a limit.
const requestHandler = { connectionTimeout: 2000, socketTimeout: 5000 };

export class Table {
  constructor(
    readonly name: string,
    private readonly client = new DynamoDBClient({ requestHandler }),
  ) {}

  async get(Key: Item): Promise<Item | undefined> {
    const request = { TableName: this.name, Key, ConsistentRead: true };
    return (await this.client.send(new GetItemCommand(request))).Item;
  }

  put(Item: Item, condition?: string, values?: Item): TransactWriteItem {
    return {
      Put: {
        TableName: this.name,
        Item,
        ConditionExpression: condition,
        ExpressionAttributeValues: values,
      },
    };
  }

  async delete(Key: Item): Promise<boolean> {
    const command = new DeleteItemCommand({ TableName: this.name, Key, ReturnValues: "ALL_OLD" });
    return Boolean((await this.client.send(command)).Attributes?.pk);
  }

  scanKeys(): AsyncGenerator<Item[]> {
    return this.#pages((page) =>
      this.client.send(new ScanCommand({ ...page, ProjectionExpression: "pk, sk" })),
    );
  }

  async *query(partition: string, prefix: string): AsyncGenerator<Item> {
    const range = {
      KeyConditionExpression: "pk = :pk AND begins_with(sk, :prefix)",
      ExpressionAttributeValues: { ":pk": { S: partition }, ":prefix": { S: prefix } },
    };
    const pages = this.#pages((page) => this.client.send(new QueryCommand({ ...page, ...range })));
    for await (const items of pages) yield* items;
  }

  /** Retries after a conflict, and after a failed condition of the rebuilt writes. */
  async transact(fixed: Writes, rebuilt = async (): Promise<Writes> => []): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      try {
        const TransactItems = [...fixed, ...(await rebuilt())];
        await this.client.send(new TransactWriteItemsCommand({ TransactItems }));
        return;
      } catch (error) {
        const codes = cancellationCodes(error);
        const isTemporary = (code: string, n: number) =>
          TEMPORARY.includes(code) || (code === CONDITION_FAILED && n >= fixed.length);
        if (codes.length === 0 || !codes.every(isTemporary) || attempt === ATTEMPTS) throw error;
      }
      await sleep(Math.random() * 10 * 2 ** attempt, undefined);
    }
  }

  /** The SDK's paginators check the class of the client, which may be from another copy. */
  async *#pages(
    read: (page: {
      TableName: string;
    }) => Promise<{ Items?: Item[] | undefined; LastEvaluatedKey?: Item | undefined }>,
  ): AsyncGenerator<Item[]> {
    let start: Item | undefined;
    do {
      const request = { TableName: this.name, ConsistentRead: true, ExclusiveStartKey: start };
      const page = await read(request);
      yield page.Items ?? [];
      start = page.LastEvaluatedKey;
    } while (start);
  }
}

/** For each write of a cancelled transaction, why it failed, or "None". */
export function cancellationCodes(error: unknown): string[] {
  const { CancellationReasons = [] } = Object(error) as TransactionCanceledException;
  return CancellationReasons.map((it) => it.Code ?? "None");
}

export function key(partition: string, sort: string): Item {
  return { pk: { S: partition }, sk: { S: sort } };
}

export function number(value: number): AttributeValue {
  return { N: String(Math.floor(value)) };
}

export function expiry(days: number): Item {
  return { expires_at: number(Date.now() / 1000 + days * 86_400) };
}

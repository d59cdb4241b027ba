// The status of saves and events.

import { allRows, firstRow, type Work } from "./drivers.js";
import { storyKey } from "./keys.js";
import { Message } from "./message.js";

/** The number of the row with the id of a story's last event. */
export const EVENT_ROW = -2;
/** The outbox's state, or `in_doubt` for a refused snapshot of which an attempt may have arrived. */
export const OUTCOME =
  "CASE WHEN o.state = 'refused' AND o.unsure_since IS NOT NULL" +
  " AND (o.last_rule = 'operator.dropped' OR COALESCE(o.last_status, 0) NOT IN (400, 409, 413))" +
  " THEN 'in_doubt' ELSE COALESCE(o.state, s.refusal, 'delivered') END";
// Each row `s` with its message `o`, and the parked message `h` that holds that back.
const ROWS =
  "storybus_stories AS s" +
  " LEFT JOIN sender_log AS o ON o.target = s.target AND o.key = s.message_id" +
  " LEFT JOIN sender_log AS h ON o.state = 'pending' AND h.target = o.target" +
  " AND h.order_group = o.order_group AND h.turn = 'first' AND h.state = 'parked'";
const OWN_RULE = "COALESCE(o.last_rule, s.refusal_rule)";
const DELIVERY =
  `${OUTCOME} AS outcome,` +
  " COALESCE(h.last_detail, o.last_detail, s.refusal_detail) AS detail, h.key AS holder";
const LAST_SAVE =
  "FROM storybus_stories AS l WHERE l.target = s.target AND l.story_id = s.story_id" +
  " AND l.sequence_number >= 0 ORDER BY l.sequence_number DESC LIMIT 1";
const STATUS =
  `SELECT s.snapshot, ${OWN_RULE} AS rule, ${DELIVERY} FROM ${ROWS}` +
  " WHERE s.target = ? AND s.story_id = ?" +
  " AND s.sequence_number >= 0 ORDER BY s.sequence_number DESC LIMIT 1";
// The key of a long id is its hash, so the id comes from a snapshot.
// CASE keeps the search for the last save to the rows with a problem.
const PROBLEMS =
  "SELECT s.story_id, s.sequence_number, s.message_id," +
  ` CASE WHEN substr(s.story_id, 1, 6) = 'sha256' THEN (SELECT l.snapshot ${LAST_SAVE}) END` +
  ` AS snapshot, COALESCE(h.last_rule, ${OWN_RULE}) AS rule, ${DELIVERY}` +
  ` FROM ${ROWS} WHERE s.target = ?` +
  ` AND CASE WHEN ${OUTCOME} NOT IN ('delivered', 'pending') OR h.key IS NOT NULL` +
  ` THEN s.sequence_number = ${EVENT_ROW} AND EXISTS (SELECT 1 ${LAST_SAVE})` +
  ` OR s.sequence_number = (SELECT l.sequence_number ${LAST_SAVE}) END` +
  " ORDER BY s.story_id, s.sequence_number DESC";

interface Delivery {
  /** The state of its message in the outbox. */
  state: "pending" | "delivered" | "refused" | "parked";
  /** Why it is not delivered: the id of a rule, and a text for people. */
  rule: string | undefined;
  detail: string | undefined;
  /** The key of the parked message that a pending one waits for. */
  heldBy?: string;
}

/** What has become of a story's last save. */
export interface SaveStatus extends Delivery {
  snapshot: Message;
}

/**
 * A story's last save or event that is refused, is parked, or waits for a parked message.
 *
 * With `heldBy`, its rule is that of the parked message.
 */
export interface StoryProblem extends Delivery {
  storyId: string;
  kind: "save" | "event";
  messageId: string;
}

export type Outcome = Delivery["state"] | "in_doubt";

export function* readStatus(target: string, storyId: string): Work<SaveStatus | undefined> {
  const row = yield* firstRow(STATUS, target, storyKey(storyId));
  if (!row) return;
  const [snapshot, ...columns] = row;
  return { ...deliveryOf(columns), snapshot: new Message(snapshot as string) };
}

export function* readProblems(target: string): Work<StoryProblem[]> {
  const rows = yield* allRows(PROBLEMS, target);
  return rows.map(([key, number, messageId, snapshot, ...columns]) => ({
    storyId: String(snapshot ? new Message(snapshot as string).payload.story_id : key),
    kind: Number(number) === EVENT_ROW ? "event" : "save",
    messageId: String(messageId),
    ...deliveryOf(columns),
  }));
}

function deliveryOf(columns: unknown[]): Delivery {
  const [rule, outcome, detail, heldBy] = columns as [string | null, Outcome, ...(string | null)[]];
  if (outcome === "delivered") return { state: outcome, rule: undefined, detail: undefined };
  const state = outcome === "in_doubt" ? "refused" : outcome;
  if (!heldBy) return { state, rule: rule ?? undefined, detail: detail ?? undefined };
  const waiting = `it waits for the parked message ${heldBy}${detail ? `: ${detail}` : ""}`;
  return { state, rule: rule ?? undefined, detail: waiting, heldBy };
}

"""Retries, and the checks of a single message."""

import json
from concurrent.futures import ThreadPoolExecutor

from support import WorkspaceTest, new_id, now, sample


class PublishTest(WorkspaceTest):
    def test_each_line_of_a_batch_keeps_its_trace_context(self):
        consumer, lines = self.new_consumer(), [self.message() for _ in range(3)]
        first, last = (f"00-{new_id().replace('-', '')}-00f067aa0ba902b7-01" for _ in range(2))
        header = {"storybus-trace-contexts": f"{first};desk=1%2Ccms=a%20b,,{last}"}
        body = "\n".join(map(json.dumps, lines))
        self.producer.call("POST", f"{self.producer.path}/messages:batch", body, header).expect(200)
        got = [(it.get("traceparent"), it.get("tracestate")) for it in consumer.expect(*lines)]
        self.assertEqual(got, [(first, "desk=1,cms=a b"), (None, None), (last, None)])

    def test_a_story_arrives_as_it_was_sent(self):
        consumer = self.new_consumer()
        names = ["1-planned", "2-breaking", "3-developing", "4-corrected", "5-resolved"]
        sent = [self.message("story.context", sample(name)) for name in names]
        for message in sent:
            accepted = {"accepted": True, "family": "story-context"}
            accepted |= {name: message[name] for name in ("message_id", "message_type")}
            self.assertEqual(self.producer.publish(message).expect(202), accepted)
        first = consumer.expect(*sent)[0]
        for name in ("message_type", "correlation_id", "topic"):
            self.assertEqual(first[name], sent[0][name])
        self.assertEqual((first["producer_id"], first["receive_count"]), (self.producer.id, 1))
        self.assertTrue(first["enqueued_at"] and not first.get("redelivery"))
        state = self.producer.look_up(sent[0]).expect(200)
        self.assertEqual(state["state"], "published")
        self.assertLessEqual({"message_id", "recorded_at", "published_at"}, set(state))
        self.producer.look_up(self.message()).expect(404, "message.not_found")

    def test_a_retry_is_a_duplicate_and_other_content_is_refused(self):
        consumer, producer = self.new_consumer(), self.producer
        message = self.message(payload={"small": 1, "large": 2**53 + 1})
        self.assertIsNone(producer.publish(message).expect(202, "payload.unvalidated")["family"])
        text = json.dumps(message)
        duplicate = {"accepted": True, "duplicate": True, "message_id": message["message_id"]}
        for same in [
            text,
            json.dumps(message, sort_keys=True, indent=3),
            text.replace("desk.note", "desk\\u002enote"),
            text.replace('"small": 1', '"small": 1.0e0'),
        ]:
            self.assertEqual(producer.publish(same).expect(200), duplicate)
        producer.call("POST", "jwt/messages", text).expect(200)
        for change in [
            {"timestamp": now()},
            {"extensions": {"com.example.x": 1}},
            {"topic": "som.other"},
            {"message_id": message["message_id"].upper()},
            {"payload": {"small": 1, "large": 2**53}},
        ]:
            answer = producer.publish(message | change)
            answer.expect(409, "message_id.reused", path="/message_id", source="policy")
        consumer.expect(message)

    def test_of_simultaneous_retries_one_publishes(self):
        consumer, sent = self.new_consumer(), [self.snapshot(1, new_id()) for _ in range(10)]
        self.producer.token()
        with ThreadPoolExecutor(16) as pool:
            for message in sent:
                statuses = [it.status for it in pool.map(self.producer.publish, [message] * 16)]
                self.assertEqual([it for it in statuses if it not in (200, 503)], [202])
        consumer.expect(*sent)

    def test_headers_methods_and_dry_runs(self):
        producer, message = self.producer, self.snapshot(1)
        self.assertTrue(producer.validate(message).expect(202)["dry_run"])
        key = message["message_id"]
        producer.publish(message, {"idempotency-key": key}).expect(202)
        producer.publish(message, {"idempotency-key": f'"{key}"'}).expect(200)
        answer = producer.publish(self.message(), {"idempotency-key": key})
        answer.expect(400, "idempotency_key.mismatch")
        producer.publish(message, {"content-encoding": "gzip"}).expect(415, "request.unsupported")
        producer.call("POST", f"{producer.path}/other", message).expect(404, "route.not_found")
        answer = producer.call("PUT", f"{producer.path}/messages", message)
        answer.expect(405, "method.not_allowed")
        self.assertIn("POST", answer.headers["allow"])

    def test_bytes_that_no_queue_should_carry(self):
        consumer, text = self.new_consumer(), json.dumps(self.message()).encode()
        for body in [b"", b'{"a":', text + b"{}", b"\xef\xbb\xbf" + text]:
            self.producer.publish(body).expect(400, "message.not_json")
        self.producer.publish(b"[1]").expect(400, "envelope.type")
        for value, rule in [
            (b'"\xff"', "not_json"),
            (b"NaN", "not_json"),
            (b'"\\ud800"', "not_json"),
            (b'1, "text": 2', "duplicate_member"),
            (b'1, "te\\u0078t": 2', "duplicate_member"),
            ('"\uffff"'.encode(), "illegal_character"),
            (b"[" * 20000 + b"]" * 20000, "too_deep"),
        ]:
            self.producer.publish(text.replace(b'"x"', value)).expect(400, f"message.{rule}")
        unusual, largest = self.message(payload={"text": "Fähre 渡船 🚢 \u2028"}), self.message()
        largest["payload"]["text"] += "x" * (240_000 - len(json.dumps(largest)))
        self.producer.publish(json.dumps(largest) + " ").expect(413, "message.too_large")
        self.published(json.dumps(unusual, ensure_ascii=False))
        consumer.expect(unusual, self.published(largest))

    def test_the_envelope(self):
        time, many = (
            "envelope.format.date-time",
            {"message_id": "x", "timestamp": "y", "topic": "z"},
        )
        for change, *rules in [
            (many, time, "envelope.format.uuid", "envelope.pattern"),
            ({"timestamp": "2016-12-31T23:59:60Z"},),
            ({"timestamp": "2026-01-05t08:00:00z"},),
            ({"timestamp": "2026-01-05T08:00:00.123456+02:00"},),
            ({"timestamp": "2026-01-05T08:00:00"}, time),
            ({"timestamp": "2026-13-05T08:00:00Z"}, time),
            ({"timestamp": "2026-02-29T08:00:00Z"}, time),
            ({"som_version": "2.0.0"}, "som_version.unsupported_major"),
            ({"som_version": "0.9.9"}, "som_version.pre_1_0"),
        ]:
            self.producer.validate(self.snapshot(1) | change).expect(400 if rules else 202, *rules)

    def test_a_later_minor_version_may_add_but_not_omit(self):
        later = {"som_version": "1.1.0"}
        added = self.snapshot(1, colour=1, story_type="PAUSED", lifecycle=None) | later
        answer = self.producer.validate(added)
        answer.expect(202, "story-context.additionalProperties", "story-context.enum")
        answer = self.producer.validate(self.snapshot(1, headline=None) | later)
        answer.expect(400, "story-context.required", path="/payload")

    def test_message_types(self):
        telling = sample("telling-started")
        self.producer.validate(self.message("telling.begun")).expect(400, "message_type.unknown")
        rules = self.producer.validate(self.message("link.committed", telling)).rules
        self.assertLessEqual({"payload.message_type_mismatch", "link-event.required"}, set(rules))
        self.assertNotIn("telling-event", str(rules))
        strict = self.new_producer(self.new_workspace(strict_message_types=True))
        strict.validate(self.message(sender=strict)).expect(400, "message_type.unknown")
        limited = self.new_producer(types=["telling.*", "system.audit"])
        answer = limited.validate(self.message(sender=limited))
        answer.expect(403, "producer.message_type_not_allowed", path="/message_type")
        limited.validate(self.message("telling.started", telling, limited)).expect(202)
        answer = limited.validate(self.message("telling.started", telling))
        answer.expect(403, "producer.system_id_not_allowed")

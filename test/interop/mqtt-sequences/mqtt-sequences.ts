// Replays the packet sequences of Eclipse Mosquitto's broker tests, from POLYLOG_MQTT_SEQUENCES, against the hub.
// Unlisted differences and unused exceptions both fail.
import { ok } from 'node:assert/strict';
import type { InteropCase } from '../case.ts';
import { type Outcome, runSequence } from './runner.ts';
import { readSequences, sequencesDirectory } from './sequences.ts';

interface Exception {
  /** Matches `<expected hex> <actual hex>`. */
  readonly difference: RegExp;
  readonly sequence: RegExp;
  readonly reason: string;
}

const EXCEPTIONS: readonly Exception[] = [
  {
    sequence: /^PUBLISH \| v5/,
    difference: /^4003(....)10 4002\1$/,
    reason:
      '"No matching subscribers" (0x10) is optional (section 3.4.2.1); the hub stores the message and returns 0',
  },
  {
    sequence: /^PUBLISH .* subscription-identifier=/,
    difference: /^4003....10 e0..82/,
    reason: 'a client that sends a Subscription Identifier in PUBLISH is disconnected [MQTT-3.3.4-6]',
  },
  {
    sequence: /^PUBRE[CL] \| v5.*\| (50|62) /,
    difference: /^(6202|7002)(....) (6203|7003)(?:\2)92$/,
    reason: 'an unknown packet identifier returns 0x92 (sections 3.6.2.1 and 3.7.2.1)',
  },
];

export const mqttSequences: InteropCase = {
  name: "the hub passes the packet sequences of Mosquitto's broker tests",
  needs: ['mqtt-sequences'],
  timeoutMs: 240_000,
  async run({ mqttPort }) {
    const counts = { strict: 0, lenient: 0, allowed: 0 };
    const problems: string[] = [];
    const needed = new Set<Exception>();
    const sequences = readSequences(sequencesDirectory);
    ok(sequences.length > 0, `${sequencesDirectory} holds no sequences`);
    for (const sequence of sequences) {
      const outcome: Outcome = await runSequence(sequence, mqttPort);
      if (outcome.kind !== 'other') {
        counts[outcome.kind] += 1;
        continue;
      }
      const difference = `${outcome.expected} ${outcome.actual}`;
      const exception = EXCEPTIONS.find(
        (candidate) => candidate.sequence.test(sequence.name) && candidate.difference.test(difference),
      );
      if (exception === undefined) problems.push(`${sequence.name}: expected, actual: ${difference}`);
      else {
        needed.add(exception);
        counts.allowed += 1;
      }
    }
    for (const candidate of EXCEPTIONS)
      if (!needed.has(candidate)) problems.push(`unused exception: ${candidate.reason}`);
    if (problems.length > 0) throw new Error(problems.join('\n'));
    return (
      `${sequences.length} sequences: ${counts.strict} byte for byte, ${counts.lenient} leniently, ` +
      `${counts.allowed} by ${EXCEPTIONS.length} exceptions`
    );
  },
};

/** Returns the reason if the sequences are unavailable. */
export const prepareSequences = async (): Promise<string | undefined> =>
  sequencesDirectory === ''
    ? "set POLYLOG_MQTT_SEQUENCES to Mosquitto's test/broker/data directory"
    : undefined;

// The message of the problem `device-clock-wrong`.
import type { DeviceTime } from '../../../protocols/port/mqtt-admin.ts';

const DAY_MS = 86_400_000;
const SPANS = [
  ['years', 365.25 * DAY_MS],
  ['days', DAY_MS],
  ['hours', 3_600_000],
] as const;

export function deviceClockProblem(time: DeviceTime, showsTopic: boolean): string {
  const { clientId, mqttTopic, timestampMs, arrivalMs } = time;
  const topic = showsTopic ? ` on ${JSON.stringify(mqttTopic)}` : '';
  const subject = `the polylog.timestamp of client ${JSON.stringify(clientId)}${topic}`;
  const differenceMs = Math.abs(timestampMs - arrivalMs);
  const [name, spanMs] = SPANS.find(([, ms]) => differenceMs >= 1.9 * ms) ?? ['minutes', 60_000];
  const difference = `${Math.round(differenceMs / spanMs)} ${name}`;
  return timestampMs > arrivalMs
    ? `${subject} stays ${difference} ahead; correct the sender's clock`
    : `${subject} stays ${difference} behind, so Prometheus queries find no current value; check the sender's clock and backlog`;
}

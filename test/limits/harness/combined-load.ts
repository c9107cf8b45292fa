// One user who keeps every time-sliced kind of work busy at once.
import { metadataFlood, times, uploads, wildcardFilters } from './greedy-loads.ts';
import { basicAuthorization, type HubClients } from './hub-clients.ts';

const VALIDATED_TOPIC = 'greedy-validated';
const RETAINED_MESSAGES = 5000;
const SCHEMA = { type: 'array', items: { type: 'string', pattern: '^[a-z]+[0-9]$' } };

async function requireOk(request: Promise<Response>): Promise<void> {
  const response = await request;
  const text = await response.text();
  if (!response.ok) throw new Error(`${response.url}: ${text}`);
}

async function prepare(hub: HubClients): Promise<void> {
  await requireOk(
    fetch(`${hub.addresses.adminUrl}/subjects/${VALIDATED_TOPIC}-value/versions`, {
      method: 'POST',
      headers: { authorization: basicAuthorization('admin'), 'content-type': 'application/json' },
      body: JSON.stringify({ schemaType: 'JSON', schema: JSON.stringify(SCHEMA) }),
    }),
  );
  const body = JSON.stringify({ topic: VALIDATED_TOPIC, config: { 'polylog.schema.validation': true } });
  await requireOk(hub.http('admin', '/topics', { method: 'POST', body }));
  const client = await hub.mqtt('greedy');
  for (let start = 0; start < RETAINED_MESSAGES; start += 100)
    await times(100, (index) =>
      client.publishAsync(`greedy-retained/${start + index}`, 'x', { qos: 1, retain: true }),
    );
}

/** Retained messages are matched and sent for each subscription. */
async function retainedSubscriptions(hub: HubClients): Promise<void> {
  const client = await hub.mqtt('greedy');
  const filters = Array.from({ length: 20 }, (_, index) => `greedy-retained/+/${index}`);
  await client.subscribeAsync([...filters, 'greedy-retained/#']);
  let count = 0;
  await new Promise<void>((resolve) =>
    client.on('message', () => ++count === RETAINED_MESSAGES && resolve()),
  );
}

async function validatedRecords(hub: HubClients): Promise<void> {
  const line = `${JSON.stringify({ value: Array(500).fill('reading1') })}\n`;
  const statuses = await uploads(hub, 2, line.repeat(200), `/topics/${VALIDATED_TOPIC}/records`);
  if (!statuses.has(200)) throw new Error(`validated records: HTTP status ${[...statuses]}`);
  await requireOk(hub.http('greedy', `/topics/${VALIDATED_TOPIC}/records?limit=100&decode=text`));
}

const prepared = new WeakSet<HubClients>();

/** Repeats each part for `durationMs`. */
export async function everyTimeSlice(hub: HubClients, durationMs = 2000): Promise<void> {
  if (!prepared.has(hub)) await prepare(hub);
  prepared.add(hub);
  const endsAtMs = performance.now() + durationMs;
  const repeat = async (part: () => Promise<unknown>): Promise<void> => {
    do await part();
    while (performance.now() < endsAtMs);
  };
  const largeUpload = `${JSON.stringify({ value: 'v'.repeat(1000) })}\n`.repeat(4000);
  await Promise.all([
    wildcardFilters(hub),
    repeat(() => metadataFlood(hub, 5)),
    repeat(() => uploads(hub, 2, largeUpload)),
    repeat(() => retainedSubscriptions(hub)),
    repeat(() => validatedRecords(hub)),
  ]);
}

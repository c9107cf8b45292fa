// Loads the same readings into the hub and into a real Prometheus, and compares their answers to random queries.
//
// The hub follows Prometheus 3. The data avoids the two cases in which Prometheus 2 differs: a reading exactly at the
// start of a window, and a counter that is just above zero after a gap.
import { deepEqual, equal, ok } from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { Child, run } from '../helpers/child.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { addressOf, freePort } from '../helpers/ports.ts';
import { freshTopic, type InteropCase } from './case.ts';

const QUERIES = 600;
const DEVICES = 5;

export const prometheusComparison: InteropCase = {
  name: 'prometheus gives the same answers to random PromQL queries',
  needs: ['prometheus', 'promtool'],
  timeoutMs: 180_000,
  async run({ adminPort }) {
    const hub = `http://127.0.0.1:${adminPort}`;
    const name = freshTopic('meters');
    const start = Math.floor(Date.now() / 3_600_000) * 3600 - 6 * 3600;
    const devices = Array.from({ length: DEVICES }, (_, device) => readingsOf(name, device, start));
    await loadHub(hub, name, devices);
    let samples = 0;
    await withPrometheus(devices.flat(), async (prometheus) => {
      for (const request of await fc.sample(requests(name, start), { numRuns: QUERIES, seed: 1 }))
        samples += compare(
          await ask(`${hub}/prometheus`, request),
          await ask(prometheus, request),
          JSON.stringify(request),
        );
    });
    ok(samples > 10 * QUERIES, `only ${samples} samples were compared`);
    return `${QUERIES} queries, ${samples} samples`;
  },
};

/** Device 0 is regular and restarts from zero. The others have jitter and a gap, and fall silent early. */
function readingsOf(name, device, start) {
  return Array.from({ length: 240 - 30 * device }, (_, at) => ({
    topic: `${name}/${device}`,
    timeMs: (start + at * 15 + ((at * device) % 7) + (at > 60 ? device * 130 : 0)) * 1000 + 500,
    fields: {
      kwh: device === 0 ? (at % 37) * 3 : 5000 + (at % (20 + device)) * device,
      'PM2.5': ((at * 37 + device * 11) % 101) / 4 - 10,
    },
  }));
}

/** Device 1 arrives shuffled, and device 2 alternates between partitions. */
async function loadHub(url, name, devices) {
  const post = async (path, type, lines) => {
    const headers = { 'content-type': `application/${type}` };
    const response = await fetch(`${url}/api/v1/${path}`, {
      method: 'POST',
      headers,
      body: lines.map((line) => JSON.stringify(line)).join('\n'),
    });
    ok(response.ok, await response.text());
  };
  await post('topics', 'json', [{ topic: name, partitions: 2 }]);
  for (const [device, readings] of devices.entries()) {
    const records = readings.map((_, at) => {
      const { topic, timeMs, fields } = readings[device === 1 ? (at * 11) % readings.length : at];
      return {
        key: topic,
        value: JSON.stringify(fields),
        timestampMs: timeMs,
        partition: device === 2 ? at % 2 : 0,
      };
    });
    await post(`topics/${name}/records`, 'x-ndjson', records);
  }
}

async function withPrometheus(readings, use) {
  const directory = temporaryDirectory();
  const [input, config, data] = ['input.txt', 'prometheus.yml', 'data'].map((file) =>
    join(directory.path, file),
  );
  let server: Child | undefined;
  try {
    const lines = ['kwh', 'PM2.5'].flatMap((field) =>
      readings.map(
        ({ topic, timeMs, fields }) =>
          `mqtt_value{topic="${topic}",field="${field}"} ${fields[field]} ${timeMs / 1000}\n`,
      ),
    );
    writeFileSync(input, `${lines.join('')}# EOF\n`);
    writeFileSync(config, '');
    await run('promtool', ['tsdb', 'create-blocks-from', 'openmetrics', input, data]);
    const address = addressOf(await freePort());
    const flags = [
      `--config.file=${config}`,
      `--storage.tsdb.path=${data}`,
      `--web.listen-address=${address}`,
    ];
    server = new Child('prometheus', flags, { timeoutMs: 180_000 });
    await server.waitFor(/ready to receive web requests/);
    await use(`http://${address}`);
  } finally {
    server?.kill('SIGKILL');
    await server?.finished;
    directory.remove();
  }
}

function requests(name, start) {
  const oneOf = (words) => fc.constantFrom(...words.split(' '));
  const text = (parts, ...values) => fc.tuple(...values).map((chosen) => String.raw(parts, ...chosen));
  const topic = oneOf('.+ .* (0|1|2) [2-4] 0').map((pattern) => `topic=~"${name}/${pattern}"`);
  const selector = text`mqtt_value{${topic},${oneOf('field="kwh" field="PM2.5" field!="x"')}}`;
  const window = oneOf('20s 1m 97s 5m 17m 2h');
  const number = oneOf('2 -3.7 .31 1e+3 0x10 (1+2*3) 2^-1');
  const comparison = text`${oneOf('> < >= <= == !=')} ${oneOf('  bool')}`;
  // Rounding must not decide a comparison or a remainder, so only readings meet round numbers.
  const threshold = oneOf('0.1234567 -2.7182818 5020.1234567');
  const aggregate = oneOf('sum avg min max count SUM');
  const by = oneOf(' by(topic) by(field) by(topic,field,) by(job) by()');
  const [kwh, dust] = ['kwh', 'PM2.5'].map(
    (field) => text`mqtt_value{${topic},field="${fc.constant(field)}"}`,
  );
  const operator = fc.oneof(oneOf('+ - * / %'), comparison);
  const leaf = fc.oneof(
    text`(${kwh} ${operator} ${oneOf(' on(topic) ignoring(field) on(topic,__name__) ignoring(field,job)')} ${dust})`,
    text`(${selector} ${operator} ${selector})`,
    selector,
    text`${oneOf('avg min max sum count last')}_over_time(${selector}[${window}])`,
    { weight: 3, arbitrary: text`${oneOf('rate increase')}(mqtt_value{${topic},field="kwh"}[${window}])` },
    text`(${selector} ${comparison} ${oneOf('0 3 5000')})`,
    text`(${selector} ${oneOf('%7 ^2 ^.5 /0 *NaN -Inf')})`,
  );
  const around = (inner) =>
    fc.oneof(
      inner,
      text`${aggregate} ${by} (${inner})`,
      text`${aggregate}(${inner}) ${by}`,
      text`${inner} ${oneOf('+ - * /')} ${number}`,
      text`${number} ${oneOf('+ - *')} -${inner}`,
      text`${inner} ${comparison} ${threshold}`,
      text`${threshold} ${comparison} (${inner})`,
      text`(${inner}) ${oneOf('+ - *')} (${inner})`,
      text`${inner} unless ${inner}`,
    );
  const query = fc.oneof(leaf, around(leaf), around(around(around(leaf))));
  return fc.noBias(
    fc
      .tuple(query, fc.integer({ min: start - 100, max: start + 3600 }), fc.constantFrom(0, 15, 60, 77, 600))
      .map(([query, time, step]) =>
        step === 0 ? { query, time } : { query, start: time, end: time + 30 * step, step },
      ),
  );
}

/** Returns the samples by labels and time. */
async function ask(url, request) {
  const path = 'time' in request ? 'query' : 'query_range';
  const response = await fetch(`${url}/api/v1/${path}`, {
    method: 'POST',
    body: new URLSearchParams(request),
  });
  const { data, error } = await response.json();
  equal(error, undefined, `${url}: ${request.query}: ${error}`);
  return new Map(
    data.result.flatMap(({ metric, value, values = [value] }) =>
      values.map(([time, text]) => [`${JSON.stringify(metric)} ${time}`, text]),
    ),
  );
}

function compare(actual, expected, request) {
  deepEqual([request, ...[...actual.keys()].sort()], [request, ...[...expected.keys()].sort()]);
  for (const [key, value] of expected) {
    const found = actual.get(key);
    const isClose = Math.abs(found - value) <= 1e-9 * Math.max(1, Math.abs(value));
    ok(found === value || isClose, `${request}: ${key} is ${found}, but ${value} in Prometheus`);
  }
  return expected.size;
}

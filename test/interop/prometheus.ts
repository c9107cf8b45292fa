// Queries readings with vmalert, and with promtool, which uses the same Go client library as Grafana's backend.
import { deepEqual, match, ok, rejects } from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { Child, run } from '../helpers/child.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { freePort } from '../helpers/ports.ts';
import { until } from '../helpers/wait.ts';
import { freshTopic, type InteropCase } from './case.ts';

export const promtoolQueries: InteropCase = {
  name: 'promtool query range, instant, series and labels read MQTT readings',
  needs: ['promtool'],
  async run({ adminPort }) {
    const url = `http://127.0.0.1:${adminPort}`;
    const name = freshTopic('readings');
    const topic = `${name}/7/temp`;
    const start = Math.floor(Date.now() / 60_000) * 60 - 600;
    await post(`${url}/api/v1/topics`, { topic: name });
    for (const [seconds, celsius] of [
      [10, 20],
      [50, 23],
      [70, 21.5],
    ] as const) {
      const record = {
        key: topic,
        value: JSON.stringify({ celsius }),
        timestampMs: (start + seconds) * 1000,
      };
      await post(`${url}/api/v1/topics/${name}/records`, record);
    }
    const promtool = async (command: string, flags: string[], ...args: string[]) =>
      JSON.parse(
        String(
          await run('promtool', ['query', command, '-o', 'json', ...flags, `${url}/prometheus`, ...args]),
        ),
      );
    const range = [`--start=${start}`, `--end=${start + 120}`];
    const queryRange = (query: string) => promtool('range', [...range, '--step=1m'], query);
    const selector = `mqtt_value{topic=~"${name}/[^/]+/temp",field="celsius"}`;
    const labels = { field: 'celsius', topic };
    const named = { __name__: 'mqtt_value', ...labels };

    deepEqual(await queryRange(selector), [
      {
        metric: named,
        values: [
          [start + 60, '23'],
          [start + 120, '21.5'],
        ],
      },
    ]);
    deepEqual(await queryRange(`avg_over_time(${selector}[90s])`), [
      {
        metric: labels,
        values: [
          [start + 60, '21.5'],
          [start + 120, '22.25'],
        ],
      },
    ]);
    deepEqual(await promtool('instant', [`--time=${start + 30}`], selector), [
      { metric: named, value: [start + 30, '20'] },
    ]);
    deepEqual(await promtool('series', [...range, `--match=${selector}`]), [named]);
    deepEqual(await promtool('labels', [...range, `--match=${selector}`], 'topic'), [topic]);
    await rejects(queryRange(`irate(${selector}[5m])`), (error: Error) => {
      match(error.message, /bad_data: function "irate" is not supported/);
      return true;
    });
  },
};

const RULES = (name: string) => `
groups:
  - name: fridges
    rules:
      - alert: Warm
        expr: mqtt_value{topic=~"${name}/.+", field="celsius"} > 8
`;

export const vmalertRules: InteropCase = {
  name: 'vmalert fires an alert for the one reading above its limit',
  needs: ['vmalert'],
  async run({ adminPort }) {
    const url = `http://127.0.0.1:${adminPort}`;
    const name = freshTopic('fridges');
    // vmalert evaluates its rules at a time in the past.
    const timestampMs = Date.now() - 120_000;
    await post(`${url}/api/v1/topics`, { topic: name });
    for (const celsius of [4, 12]) {
      const record = { key: `${name}/${celsius}`, value: JSON.stringify({ celsius }), timestampMs };
      await post(`${url}/api/v1/topics/${name}/records`, record);
    }
    const directory = temporaryDirectory();
    const rules = join(directory.path, 'rules.yml');
    writeFileSync(rules, RULES(name));
    const address = `127.0.0.1:${await freePort()}`;
    // It requires a notifier, which this port stands in for.
    const notifier = createServer((_request, response) => response.end()).listen(0, '127.0.0.1');
    await once(notifier, 'listening');
    const vmalert = new Child('vmalert', [
      `-rule=${rules}`,
      `-datasource.url=${url}/prometheus`,
      `-notifier.url=http://127.0.0.1:${(notifier.address() as AddressInfo).port}`,
      `-httpListenAddr=${address}`,
      '-evaluationInterval=1s',
    ]);
    try {
      const alerts = await until('an alert fires', async () => {
        const { data } = await (await fetch(`http://${address}/api/v1/alerts`)).json();
        ok(data.alerts?.length > 0, vmalert.output);
        return data.alerts;
      });
      deepEqual(
        alerts.map(({ state, value, labels }) => [state, value, labels.topic]),
        [['firing', '12', `${name}/12`]],
      );
    } finally {
      vmalert.kill('SIGKILL');
      await vmalert.finished;
      notifier.close();
      directory.remove();
    }
  },
};

async function post(url: string, body: object): Promise<void> {
  const headers = { 'content-type': 'application/json' };
  const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) });
  if (!response.ok) throw new Error(await response.text());
}

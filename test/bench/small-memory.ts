// Entry point of `npm run bench:small`; see test/bench/README.md. Measures bulk work under a small memory limit.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { killChildrenExcept } from '../helpers/child.ts';
import {
  hubConfigText,
  OWN_CHECKOUT,
  startConfiguredHub,
  temporaryDirectory,
} from '../helpers/hub-process.ts';
import { mergeToml } from '../helpers/merge-toml.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import { BulkClients } from './fleet/bulk-clients.ts';
import { INVOICES } from './fleet/bulk-loads.ts';
import { integerOption } from './fleet/options.ts';
import { Generators } from './generators.ts';
import { whenQuiet } from './measured-hub.ts';
import { builtProgramOf } from './paired/other-checkout.ts';
import { peakResidentMiB, processCpuSeconds } from './process-usage.ts';
import { printJson } from './report.ts';

const { values } = parseArgs({
  options: {
    records: { type: 'string', default: '1500000' },
    memory: { type: 'string', default: '256' },
    checkout: { type: 'string', default: OWN_CHECKOUT },
  },
});
const records = integerOption(values, 'records', 1);
const limit = `server.memory_limit = "${integerOption(values, 'memory', 128)}MiB"`;
const program = builtProgramOf(values.checkout);

const { path, remove } = temporaryDirectory();
try {
  const config = join(path, 'polylog.toml');
  writeFileSync(config, withShippedSettings(mergeToml(hubConfigText(join(path, 'data')), limit)));
  const hub = await startConfiguredHub(path, config, [], program);
  const clients = new BulkClients(hub, program, await Generators.build(path), path);
  await whenQuiet(hub.pid);
  const earlierSeconds = processCpuSeconds(hub.pid);
  await clients.fill('invoices', { ...INVOICES, records });
  const dots = await clients.kcat('-C', '-t', 'invoices', '-e', '-q', '-f', '.');
  assert.equal(dots.length, records);
  await whenQuiet(hub.pid);
  printJson({ cpuSeconds: processCpuSeconds(hub.pid) - earlierSeconds, peakMiB: peakResidentMiB(hub.pid) });
  await hub.kill();
} finally {
  await killChildrenExcept(new Set());
  remove();
}

// Follows docs/operations/production.md and docs/operations/upgrading.md on two machines that share a NAS.
// The machines have substitutes for systemctl and npm, so the sandbox and the installation itself are not covered.
import { chmodSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { firstMissing } from '../docs/worked-examples.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { readPage } from './machines/manual.ts';
import { type Host, Site } from './machines/site.ts';

const PRODUCTION = readPage('operations/production.md');
const UPGRADING = readPage('operations/upgrading.md');
const ALERT_JOB = 'env -i PATH=/usr/bin:/bin /etc/cron.hourly/polylog-alert';
/** Like systemd with the shipped unit, this returns from a start once the hub is ready. */
const SYSTEMCTL = `systemctl() {
  case $1 in
    reload) polylog reload ;;
    restart) systemctl stop $2; systemctl start $2 ;;
    enable | start) command systemctl "$@"; until polylog health --live; do test ! -s ~/polylog.status; sleep 0.1; done ;;
    *) command systemctl "$@" ;;
  esac
}`;

/** Runs the blocks of a section in root's one shell, whose variables and directory last. */
async function follow(machine: Host, page: string, heading: string): Promise<string> {
  const section = page.split(/^## /m).find((text) => text.startsWith(heading))!;
  const script = [...section.matchAll(/^```sh\n([\s\S]*?)^```$/gm)].map(([, block]) => block).join('');
  expect(script).not.toBe('');
  const keepShell =
    '{ declare -f systemctl; export -p | grep -E " (PATH|POLYLOG_)"; echo "cd $PWD"; } > ~/profile';
  const output = await machine.run(`set -o pipefail\n${script}${keepShell}`);
  const prints = [...script.matchAll(/^# → (.*)/gm)].map(([, line]) => line!);
  expect(firstMissing(prints, output), output).toBeUndefined();
  return output;
}

const asDevice = (name: string, rows: string) =>
  `-h localhost -p 8883 --cafile /etc/polylog/ca.pem -i ${name} -u ${name} -P "$(grep ^${name}, ${rows} | cut -d, -f3)"`;

test.skipIf(process.platform !== 'linux' || process.getuid!() !== 0)(
  'as root on Linux, a fleet becomes a service, is upgraded, and is restored on a spare machine',
  { timeout: 600_000 },
  async () => {
    const directory = temporaryDirectory();
    const nas = join(directory.path, 'nas');
    mkdirSync(nas);
    chmodSync(nas, 0o755);
    const site = new Site(directory.path, ['hub', 'spare']);
    onTestFinished(async () => {
      await site.stop();
      directory.remove();
    });
    const [hub, spare] = site.machines as [Host, Host];
    await site.connect();
    site.setAddresses('hub.example', [hub]);
    for (const machine of site.machines) {
      await machine.run(`mount -t tmpfs tmpfs /mnt; mkdir /mnt/nas; mount --bind ${nas} /mnt/nas
        mkdir /var/lib/polylog; mount -t tmpfs tmpfs /var/lib/polylog
        ${SYSTEMCTL}; declare -f systemctl >> profile`);
      await follow(machine, PRODUCTION, '2.');
    }

    await hub.run('polylog init --fleet --host hub.example fleet; cp fleet/{ca.key,admin.password} .');
    await follow(hub, PRODUCTION, '3.');
    await hub.run('polylog devices add pump-7 stolen; cp devices.csv ~/first.csv');
    for (const step of ['4.', '5.', '6.']) await follow(hub, PRODUCTION, step);
    // Only the alerts need cron.
    await hub.run('mkdir /etc/cron.hourly');
    for (const step of ['7.', '8.']) await follow(hub, PRODUCTION, step);
    expect(await hub.run('polylog topics describe commands')).toMatch(/retention\.ms +(30d|2592000000)/);
    expect(await hub.run(ALERT_JOB)).toBe('');
    await hub.run('touch -d "4 hours ago" /mnt/nas/files/*.enc');
    expect(await hub.run(ALERT_JOB)).toContain('no recent backup');

    await hub.run('echo cd >> ~/profile');
    await follow(hub, UPGRADING, 'A single node');
    await hub.run(`cd /etc/polylog; echo open | polylog produce commands --key commands/pump-7; polylog backups now
      cp backup.key ${spare.home}`);
    // The owner types the password at each prompt.
    const password = readFileSync(join(hub.home, 'admin.password'), 'utf8').trim();
    await spare.run(`echo export POLYLOG_PASSWORD=${password} >> ~/profile`);
    expect(await follow(spare, PRODUCTION, '9.')).toMatch(/pump-7 +never-connected/);

    // These changes are in the ledger, but not in the hub's last restore point.
    await hub.run(`mkdir ~/old; cp -a /mnt/nas/hub/{points,packs} ~/old; cd /etc/polylog; polylog devices remove stolen; polylog devices add late
      systemctl start polylog-files; systemctl stop polylog; rm -r /mnt/nas/hub/{points,packs}; cp -a ~/old/* /mnt/nas/hub`);
    expect(await hub.run(ALERT_JOB)).toContain('127.0.0.1:9640');

    const unpack = /^openssl enc -d .*/m.exec(PRODUCTION)![0];
    await spare.run(`rm -r /var/lib/polylog/data /etc/polylog; ${unpack}`);
    await follow(spare, PRODUCTION, 'Restore');
    const command = `mosquitto_sub ${asDevice('pump-7', 'devices.csv')} -q 1 -t 'commands/pump-7/#' -C 1 -W 60`;
    expect(await spare.run(command)).toBe('open\n');
    await spare.run(`mosquitto_pub ${asDevice('late', 'devices.csv')} -q 1 -t readings/late -m 1`);
    await expect(
      spare.run(`mosquitto_pub ${asDevice('stolen', `${hub.home}/first.csv`)} -t readings/stolen -m 1`),
    ).rejects.toThrow('Connection Refused');
  },
);

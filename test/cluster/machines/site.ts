// Machines as Linux namespaces on a private bridge. Each has its own network, processes, /etc, /opt and /var/lib, so
// commands for root change nothing on the host, and the default ports are free.
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Child, run } from '../../helpers/child.ts';
import { OWN_PROGRAM } from '../../helpers/hub-process.ts';

const CHECKOUT = join(import.meta.dirname, '../../..');
const LIFETIME_MS = 1_200_000;
const NAMESPACES = ['--net', '--mount', '--pid', '--mount-proc', '--fork', '--kill-child'];

export class Host {
  readonly name: string;
  readonly address: string;
  readonly home: string;
  /** Its end kills every process of the host. */
  readonly holder: Child;

  constructor(directory: string, name: string, address: string, setUp: string) {
    this.name = name;
    this.address = address;
    this.home = join(directory, name);
    mkdirSync(this.home);
    // The shell stays as process 1, which reaps the services.
    const script = `ip link set lo up\n${setUp}\necho up\nsleep ${LIFETIME_MS / 1000} & wait`;
    this.holder = new Child('unshare', [...NAMESPACES, 'bash', '-ec', script], {
      workingDirectory: this.home,
      timeoutMs: LIFETIME_MS,
    });
    const { pid } = this.holder;
    const enter = `nsenter -t ${pid} --net --mount --pid=/proc/${pid}/ns/pid_for_children`;
    writeFileSync(join(this.home, 'enter'), `HOME=${this.home} exec ${enter} bash -ec "cd; . ./profile; $1"`);
    writeFileSync(join(this.home, 'profile'), '');
  }

  start(script: string): Child {
    return new Child('sh', [join(this.home, 'enter'), `exec 2>&1; ${script}`], { timeoutMs: LIFETIME_MS });
  }

  /** Returns stdout and stderr. Throws if a command fails. */
  async run(script: string): Promise<string> {
    const { code, stdout, stderr } = await this.start(script).finished;
    if (code !== 0) throw new Error(`${this.name}: ${script}\nexit ${code}\n${stdout}${stderr}`);
    return `${stdout}`;
  }
}

export class Site {
  readonly machines: readonly Host[];
  /** Has the bridge, and runs the devices and the backend. */
  readonly office: Host;
  readonly #hostsFile: string;

  constructor(directory: string, names: readonly string[]) {
    this.#hostsFile = join(directory, 'hosts');
    writeFileSync(this.#hostsFile, '');
    chmodSync(this.#hostsFile, 0o644);
    const hosts = `mount --bind ${this.#hostsFile} /etc/hosts`;
    this.office = new Host(directory, 'office', '192.0.2.100', hosts);
    const setUp = `bash -e ${import.meta.dirname}/set-up.sh ${CHECKOUT} ${process.execPath} ${OWN_PROGRAM}\n${hosts}`;
    this.machines = names.map((name, index) => new Host(directory, name, `192.0.2.${index + 1}`, setUp));
  }

  async connect(): Promise<void> {
    const { office, machines } = this;
    const all = [office, ...machines];
    await Promise.all(all.map(({ holder }) => holder.waitFor(/^up$/m)));
    await office.run('ip link add name eth0 type bridge; echo export RESOLV_MULTI=on > profile');
    for (const machine of machines) {
      const link = `link add name ${machine.name} up master eth0 type veth peer name eth0 netns ${machine.holder.pid}`;
      await run('nsenter', ['-t', `${office.holder.pid}`, '--net', 'ip', ...link.split(' ')]);
      await machine.run(`echo 'export PATH=/opt/bin:$PATH' > profile`);
    }
    // Without permanent neighbours, a failed ARP request would tell the others that a machine is gone.
    const macOf = (host: Host) => `02:00:00:00:00:0${all.indexOf(host)}`;
    const neighbours = all
      .map((host) => `ip neigh add ${host.address} lladdr ${macOf(host)} dev eth0`)
      .join('\n');
    for (const host of all)
      await host.run(
        `ip link set eth0 address ${macOf(host)} up; ip addr add ${host.address}/24 dev eth0\n${neighbours}`,
      );
  }

  /** Gives a name the addresses of these machines, in this order. */
  setAddresses(name: string, machines: readonly Host[]): void {
    const own = this.machines.map((machine) => `${machine.address} ${machine.name}\n`);
    const shared = machines.map(({ address }) => `${address} ${name}\n`);
    // Overwritten in place, so that a lookup never finds the file empty.
    writeFileSync(this.#hostsFile, ['127.0.0.1 localhost\n', ...own, ...shared].join('').padEnd(1000, '\n'), {
      flag: 'r+',
    });
  }

  /** Silently drops all packets to and from the machine. */
  async cutOff({ name }: Host): Promise<void> {
    await this.office.run(`bridge link set dev ${name} state 0`);
  }

  async reconnect({ name }: Host): Promise<void> {
    await this.office.run(`bridge link set dev ${name} state 3`);
  }

  async stop(): Promise<void> {
    const holders = [this.office, ...this.machines].map(({ holder }) => holder);
    for (const holder of holders) holder.kill('SIGKILL');
    await Promise.all(holders.map(({ finished }) => finished));
  }
}

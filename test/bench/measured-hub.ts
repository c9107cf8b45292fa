// Runs the built hub in a child process and measures its CPU time.
import { readdirSync, readFileSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { type HubProcess, startHubProcess } from '../helpers/hub-process.ts';

/** Raises limits that would interfere with the measurements. */
const CONFIG = `
[[listener]]
name = "kafka"
protocol = "kafka"
bind = "127.0.0.1:0"
limits = { connections = 30000 }

[[listener]]
name = "mqtt"
protocol = "mqtt"
bind = "127.0.0.1:0"
limits = { connections = 30000, connect_rate = 0 }

[kafka]
group_initial_rebalance_delay = "0s"

[mqtt]
subscriptions_max = 200000
sys_interval = "0s"
`;

/** Linux counts the CPU time of processes in ticks of 10 ms. */
const TICK_MICROSECONDS = 10_000;
const QUIET_STEP_MS = 20;
const QUIET_STEP_CPU_MICROSECONDS = 1_000;
const QUIET_STEPS = 3;
const QUIET_WAIT_MS = 15_000;

export class MeasuredHub {
  readonly #directory: string;
  #process: HubProcess;

  private constructor(directory: string, process: HubProcess) {
    this.#directory = directory;
    this.#process = process;
  }

  static async start(directory: string): Promise<MeasuredHub> {
    return new MeasuredHub(directory, await startHubProcess(directory, CONFIG, []));
  }

  get mqttPort(): number {
    return this.#process.mqttPort;
  }

  /** Waits until the hub is idle, then returns the CPU time in microseconds that `work` costs it. */
  async sample(work: () => Promise<void>): Promise<number> {
    await whenQuiet(this.#process.pid);
    const cpuBefore = cpuMicroseconds(this.#process.pid);
    await work();
    return cpuMicroseconds(this.#process.pid) - cpuBefore;
  }

  async restart(): Promise<void> {
    await this.#process.stop();
    this.#process = await startHubProcess(this.#directory, CONFIG, []);
  }

  /** Kills the hub, since its data is discarded. */
  async close(): Promise<void> {
    await this.#process.kill();
  }
}

/** Waits for background work to finish, for at most QUIET_WAIT_MS. */
export async function whenQuiet(pid: number): Promise<void> {
  const untilMs = performance.now() + QUIET_WAIT_MS;
  let before = cpuMicroseconds(pid);
  for (let quiet = 0; quiet < QUIET_STEPS && performance.now() < untilMs;) {
    await setTimeout(QUIET_STEP_MS);
    const now = cpuMicroseconds(pid);
    quiet = now - before < QUIET_STEP_CPU_MICROSECONDS ? quiet + 1 : 0;
    before = now;
  }
}

/** Total CPU time of all threads. Uses schedstat (nanosecond resolution) if available, otherwise clock ticks. */
export function cpuMicroseconds(pid: number): number {
  let nanoseconds = 0;
  for (const thread of readdirSync(`/proc/${pid}/task`)) {
    try {
      nanoseconds += Number(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'latin1').split(' ')[0]);
    } catch {
      return cpuTicks(pid) * TICK_MICROSECONDS;
    }
  }
  return nanoseconds / 1000;
}

function cpuTicks(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'latin1').split(') ')[1]?.split(' ') ?? [];
  return Number(fields[11]) + Number(fields[12]);
}

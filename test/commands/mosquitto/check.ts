// Plays a script against both brokers, and explains a fault with a shrunk script.
import type { Brokers } from './brokers.ts';
import { play, type Transcript } from './play.ts';
import { compareWithMosquitto, compareWithReduced, FAULTS, type Fault } from './properties.ts';
import { describeScript, type Script, withoutUnwanted } from './script.ts';
import { shrink } from './shrink.ts';

export interface Outcome {
  readonly script: Script;
  readonly faults: readonly Fault[];
  /** By the name of the run. */
  readonly transcripts: Readonly<Record<string, Transcript[]>>;
}

export async function check(brokers: Brokers, script: Script): Promise<Outcome> {
  const mosquitto = await play(brokers.mosquitto, script);
  if (mosquitto.some(({ hasStalled }) => hasStalled))
    throw new Error(`Mosquitto stalled in this script:\n${describeScript(script)}`);
  const hub = await play(brokers.hub, script);
  const faults = compareWithMosquitto(script, hub, mosquitto);
  const transcripts = { Mosquitto: mosquitto, Polylog: hub };
  const reducedScript = withoutUnwanted(script);
  // A hasty script can have several correct results, so two runs need not be equal.
  if (script.isHasty || reducedScript.steps.length === script.steps.length)
    return { script, faults, transcripts };
  const reduced = await play(brokers.hub, reducedScript);
  return {
    script,
    faults: [...faults, ...compareWithReduced(hub, reduced)],
    transcripts: { ...transcripts, 'Polylog without the unwanted commands': reduced },
  };
}

/** Returns the outcome of the simplest script found that has such a fault. */
export async function shrinkOutcome(
  brokers: Brokers,
  failing: Outcome,
  isSought: (fault: Fault, outcome: Outcome) => boolean,
): Promise<Outcome> {
  let simplest = failing;
  await shrink(failing.script, async (script) => {
    const outcome = await check(brokers, script);
    if (outcome.faults.some((fault) => isSought(fault, outcome))) simplest = outcome;
    return simplest === outcome;
  });
  return simplest;
}

export function describeOutcome({ script, faults, transcripts }: Outcome): string {
  const lines = [...new Set(faults.map(({ wakeUp }) => wakeUp))].flatMap((wakeUp) => [
    `In wake-up ${wakeUp + 1}:`,
    ...faults
      .filter((fault) => fault.wakeUp === wakeUp)
      .map(
        ({ kind, message }) => `  ${FAULTS[kind]}${message === undefined ? '' : ` (#${message.number})`}.`,
      ),
    ...Object.entries(transcripts).map(([name, all]) => `  ${name}: ${describeTranscript(all[wakeUp])}`),
  ]);
  return [describeScript(script), ...lines].join('\n');
}

function describeTranscript({ arrivals, hasStalled }: Transcript): string {
  const runs: { first: number; last: number; flags: string }[] = [];
  for (const { message, qos, retain } of arrivals) {
    const flags = `QoS ${qos}${retain ? ', retained' : ''}`;
    const run = runs.at(-1);
    if (run?.flags === flags && run.last + 1 === message.number) run.last++;
    else runs.push({ first: message.number, last: message.number, flags });
  }
  const texts = runs.map(
    ({ first, last, flags }) => `#${first}${last > first ? ` to #${last}` : ''} (${flags})`,
  );
  const shown = texts.length > 20 ? [...texts.slice(0, 10), '…', ...texts.slice(-10)] : texts;
  return `${shown.join(', ') || 'nothing'}${hasStalled ? ', and then a stall' : ''}`;
}

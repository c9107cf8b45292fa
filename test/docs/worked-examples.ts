// Parses the worked examples of a page. See "Worked examples" in test/README.md.
export type Step =
  | { readonly kind: 'command'; readonly command: string; readonly mode: Mode; readonly prints: string[] }
  | { readonly kind: 'file' | 'append'; readonly name: string; readonly text: string }
  | { readonly kind: 'until'; readonly command: string }
  | { readonly kind: 'stop'; readonly signal: NodeJS.Signals }
  | { readonly kind: 'output'; readonly prints: string[] }
  | { readonly kind: 'continues'; readonly page: string }
  | { readonly kind: 'end-of-part' };

type Mode = 'succeeds' | 'fails' | 'keeps running';

const PART = /<!-- example: (.*?) -->([\s\S]*?)<!-- \/example -->/g;
const ELEMENT =
  /<!-- (until|run|stop|continues): (.*?) -->|(?:<!-- (file|append|output)(?:: (\S+))? -->\s*)?^```(\w*)\n([\s\S]*?)^```$/gm;

export const withoutExamples = (page: string): string => page.replace(PART, '');

export function examplesOf(page: string): Map<string, Step[]> {
  const examples = new Map<string, Step[]>();
  for (const [, name, part] of page.matchAll(PART)) {
    const steps = [...part!.matchAll(ELEMENT)].flatMap(stepsOf);
    examples.set(name!, [...(examples.get(name!) ?? []), ...steps, { kind: 'end-of-part' }]);
  }
  return examples;
}

function stepsOf([, hidden, command, role, name, language, text]: RegExpMatchArray): Step[] {
  if (hidden === 'until') return [{ kind: 'until', command: command! }];
  if (hidden === 'stop') return [{ kind: 'stop', signal: command as NodeJS.Signals }];
  if (hidden === 'continues') return [{ kind: 'continues', page: command! }];
  if (hidden === 'run') return commandsOf(command!);
  if (role === 'output') return [{ kind: 'output', prints: text!.trim().split('\n') }];
  if (role === 'file' || role === 'append') return [{ kind: role, name: name!, text: text! }];
  return language === 'sh' ? commandsOf(text!) : [];
}

function commandsOf(block: string): Step[] {
  const steps: Extract<Step, { kind: 'command' }>[] = [];
  for (const line of block.replace(/\\\n\s*/g, '').split('\n')) {
    if (line.startsWith('# → ')) steps.at(-1)!.prints.push(line.slice('# → '.length));
    else if (line.trim() !== '' && !line.startsWith('#')) {
      const mode = (/# (fails|keeps running)$/.exec(line)?.[1] ?? 'succeeds') as Mode;
      steps.push({ kind: 'command', command: line.replace(/\s{2,}# .*$/, ''), mode, prints: [] });
    }
  }
  return steps;
}

/** Returns the first expected line that the output lacks, in order. */
export function firstMissing(prints: readonly string[], output: string): string | undefined {
  const collapse = (text: string): string => text.trim().replace(/\s+/g, ' ');
  const lines = output.split('\n').map(collapse);
  let from = 0;
  return prints.find((expected) => {
    const source = collapse(expected)
      .replace(/[.*+?^${}()|[\]\\]/g, '\\$&')
      .replace(/ ?… ?/g, '.*');
    const pattern = new RegExp(`^${source}$`);
    from = lines.findIndex((line, index) => index >= from && pattern.test(line)) + 1;
    return from === 0;
  });
}

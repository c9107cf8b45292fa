// Generates shell completion scripts from the command tree.
import { Argument, type Command } from 'commander';
import type { CommandLine } from './subcommands.ts';
import { EXIT } from './terminal/cli-io.ts';

const SHELLS = ['bash', 'zsh', 'fish'] as const;
type Shell = (typeof SHELLS)[number];

const EXAMPLES = `
Examples:
  polylog completion bash > /etc/bash_completion.d/polylog
  polylog completion zsh > "\${fpath[1]}/_polylog"
  polylog completion fish > ~/.config/fish/completions/polylog.fish
`;

export function addCompletionCommand({ program, io, finish }: CommandLine): void {
  program
    .command('completion')
    .description('print a completion script for a shell')
    .addArgument(new Argument('<shell>').choices(SHELLS))
    .addHelpText('after', EXAMPLES)
    .action((shell: Shell) => {
      io.out(SCRIPTS[shell](flattenCommandTree(program)));
      finish(EXIT.done);
    });
}

interface CommandPath {
  /** For example `topics list`. Empty for the root command. */
  readonly path: string;
  readonly subcommands: readonly string[];
  readonly options: readonly OptionCompletion[];
  readonly takesFile: boolean;
}

interface OptionCompletion {
  readonly long: string;
  readonly takesValue: boolean;
  readonly choices: readonly string[];
}

function flattenCommandTree(command: Command, path = ''): CommandPath[] {
  const options = command.options.flatMap(({ long, required, optional, argChoices = [] }) =>
    typeof long === 'string' ? [{ long, takesValue: required || optional, choices: argChoices }] : [],
  );
  const entry = {
    path,
    subcommands: command.commands.map((child) => child.name()),
    options: [...options, { long: '--help', takesValue: false, choices: [] }],
    takesFile: command.registeredArguments.some((argument) => argument.name() === 'dir'),
  };
  return [
    entry,
    ...command.commands.flatMap((child) => flattenCommandTree(child, `${path} ${child.name()}`.trim())),
  ];
}

const completionWords = ({ subcommands, options }: CommandPath): string =>
  [...subcommands, ...options.map(({ long }) => long)].join(' ');

/** Merges each option's choices across commands. An option without choices completes file names. */
function valuesByOption(paths: readonly CommandPath[]): [option: string, choices: string][] {
  const values = new Map<string, Set<string>>();
  for (const { long, takesValue, choices } of paths.flatMap(({ options }) => options))
    if (takesValue) values.set(long, new Set([...(values.get(long) ?? []), ...choices]));
  return [...values].map(([option, choices]) => [option, [...choices].join(' ')]);
}

/** Builds a shell `case` branch per command. Patterns match by prefix, so subcommands must precede their parent. */
function commandBranches(paths: readonly CommandPath[]): string {
  const lines = paths.map((command) => {
    const pattern = command.path === '' ? '""' : `"${command.path}"*`;
    return `    (${pattern}) words="${completionWords(command)}"; isFile=${command.takesFile ? 1 : ''} ;;`;
  });
  return lines.toReversed().join('\n');
}

function valueBranches(paths: readonly CommandPath[]): string {
  return valuesByOption(paths)
    .map(([option, choices]) => `    (${option}) words="${choices}"; isFile=${choices === '' ? 1 : ''} ;;`)
    .join('\n');
}

const SCRIPTS: Readonly<Record<Shell, (paths: readonly CommandPath[]) => string>> = {
  bash: (paths) => `# polylog completion for bash.
_polylog() {
  local current=\${COMP_WORDS[COMP_CWORD]} given="" word words="" isFile=""
  for word in "\${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
    [[ $word == -* ]] || given="\${given:+$given }$word"
  done
  case "$given" in
${commandBranches(paths)}
  esac
  case "\${COMP_WORDS[COMP_CWORD-1]}" in
${valueBranches(paths)}
  esac
  COMPREPLY=($(compgen -W "$words" -- "$current"))
  [[ -z $isFile || $current == -* ]] || COMPREPLY+=($(compgen -f -- "$current"))
}
complete -F _polylog polylog
`,
  zsh: (paths) => `#compdef polylog
# polylog completion for zsh.
_polylog() {
  # zsh reserves the names "path" and "words".
  local given="" word offered="" isFile=""
  for word in "\${words[@]:1:$((CURRENT - 2))}"; do
    [[ $word == -* ]] || given="\${given:+$given }$word"
  done
  case "$given" in
${commandBranches(paths).replaceAll('words=', 'offered=')}
  esac
  case "\${words[CURRENT - 1]}" in
${valueBranches(paths).replaceAll('words=', 'offered=')}
  esac
  [[ -z $isFile || $PREFIX == -* ]] || _files
  compadd -- \${=offered}
}
_polylog "$@"
`,
  fish: (paths) => {
    const lines = paths.flatMap(({ path, subcommands, options, takesFile }) => {
      const pathConditions = path.split(' ').map((word) => `__fish_seen_subcommand_from ${word}`);
      const noSubcommandConditions =
        subcommands.length === 0 ? [] : [`not __fish_seen_subcommand_from ${subcommands.join(' ')}`];
      const condition = `-n '${[...(path === '' ? [] : pathConditions), ...noSubcommandConditions].join('; and ')}'`;
      return [
        ...(subcommands.length === 0 ? [] : [`${condition} -a '${subcommands.join(' ')}'`]),
        ...(takesFile ? [`${condition} -F`] : []),
        ...options.map(({ long, takesValue, choices }) => {
          const value = choices.length > 0 ? ` -x -a '${choices.join(' ')}'` : takesValue ? ' -r -F' : '';
          return `${condition} -l ${long.slice(2)}${value}`;
        }),
      ];
    });
    const script = ['-f', ...lines].map((line) => `complete -c polylog ${line}`).join('\n');
    return `# polylog completion for fish.\n${script}\n`;
  },
};

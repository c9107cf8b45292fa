// Member names, option names and string literals reachable from the package's type declarations.
// Labels: `.member`, `(0)` parameter, `()` result, `<0>` type argument, `[key]` index signature, `=literal`.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  API,
  type Checker,
  SignatureKind,
  SymbolFlags,
  type Type,
  type Symbol as TypeSymbol,
} from 'typescript/sync';
import { buildGraph, type Edge, type NameGraph } from './name-graph.ts';

/** `checkout` must be built. */
export function declaredTypes(checkout: string, scratchDirectory: string): NameGraph {
  const { exports } = JSON.parse(readFileSync(join(checkout, 'package.json'), 'utf8'));
  const modules = {
    polylog: join(checkout, exports['.'].types),
    'polylog/aedes': join(checkout, exports['./aedes'].types),
    errors: join(import.meta.dirname, 'error-codes.ts'),
  };
  const project = join(scratchDirectory, 'tsconfig.json');
  const config = {
    extends: join(checkout, 'tsconfig.json'),
    compilerOptions: { typeRoots: [join(checkout, 'node_modules', '@types')] },
    files: Object.values(modules),
    include: [],
  };
  writeFileSync(project, JSON.stringify(config));
  const api = new API({ cwd: checkout });
  try {
    const { checker, program } = api
      .createSnapshot({ openProjects: [project] })
      .getConfiguredProject(project)!;
    const roots = Object.entries(modules).flatMap(([name, file]) =>
      checker
        .getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)!)!)
        .flatMap((exported) => exportEdges(checker, name, exported)),
    );
    return buildGraph(roots, (type) => typeEdges(checker, type));
  } finally {
    api.close();
  }
}

function exportEdges(checker: Checker, module: string, exported: TypeSymbol): Edge<Type>[] {
  const symbol = exported.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
  const edges: Edge<Type>[] = [];
  if (symbol.flags & SymbolFlags.Value)
    edges.push([`${module} ${exported.name}`, checker.getTypeOfSymbol(symbol)]);
  if (symbol.flags & SymbolFlags.Type)
    edges.push([`${module} type ${exported.name}`, checker.getDeclaredTypeOfSymbol(symbol)]);
  return edges;
}

function typeEdges(checker: Checker, type: Type): Edge<Type>[] {
  if (type.isStringLiteralType()) return [[`=${type.value}`]];
  if (type.isUnionType() || type.isIntersectionType())
    return type.getTypes().flatMap((member) => typeEdges(checker, member));
  if (type.isTypeParameter()) {
    const constraint = checker.getConstraintOfTypeParameter(type);
    return constraint === undefined ? [] : typeEdges(checker, constraint);
  }
  if (!type.isObjectType()) return [];

  const symbol = type.getSymbol();
  const isForeignClass =
    symbol && symbol.flags & (SymbolFlags.Class | SymbolFlags.Interface) && isForeign(symbol);
  if (isForeignClass || checker.isTupleType(type)) {
    const typeArguments = type.isTypeReference() ? checker.getTypeArguments(type) : [];
    return typeArguments.flatMap((argument, index) => unnamedEdge(`<${index}>`, argument));
  }

  const members = checker
    .getPropertiesOfType(type)
    .filter((member) => !isForeign(member) && !member.name.includes('#'));
  const signatures = [SignatureKind.Call, SignatureKind.Construct].flatMap((kind) =>
    checker.getSignaturesOfType(type, kind),
  );
  return [
    // The compiler appends an unstable id to the names of symbol-keyed members.
    ...members.map(
      (member): Edge<Type> => [`.${member.name.replace(/@\d+$/, '')}`, checker.getTypeOfSymbol(member)],
    ),
    ...checker.getIndexInfosOfType(type).flatMap(({ valueType }) => unnamedEdge('[key]', valueType)),
    ...signatures.flatMap((signature) => [
      ...signature
        .getParameters()
        .flatMap((parameter, index) => unnamedEdge(`(${index})`, checker.getTypeOfSymbol(parameter))),
      ...unnamedEdge('()', checker.getReturnTypeOfSignature(signature)),
    ]),
  ];
}

/** A position is not a name, so it is recorded only if its type can lead to one. */
function unnamedEdge(label: string, type: Type | undefined): Edge<Type>[] {
  const members = type?.isUnionType() ? type.getTypes() : [type];
  return members.every((member) => !member || member.isIntrinsicType() || member.isBooleanLiteralType())
    ? []
    : [[label, type]];
}

function isForeign({ declarations }: TypeSymbol): boolean {
  return declarations.length > 0 && declarations.every(({ path }) => path.includes('/node_modules/'));
}

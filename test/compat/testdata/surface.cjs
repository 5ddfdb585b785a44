// Prints the facts about the package pawlock that a program can depend on, one a line.
//
//   surface.cjs TYPESCRIPT PACKAGE
const [typescript, root] = process.argv.slice(2);
const ts = require(typescript);

const entry = `${root}/src/index.ts`;
const program = ts.createProgram([entry], { strict: true, module: ts.ModuleKind.Node16, lib: ["lib.es2022.d.ts"], types: [] });
const checker = program.getTypeChecker();

// A type as it is written: the types of Node are not loaded.
const written = (node) => node?.getText().replace(/\s+/g, " ");

function describe(name, signature) {
  const { parameters, type } = signature.declaration ?? { parameters: [] };
  const required = parameters.filter((p) => !checker.isOptionalParameter(p)).length;
  console.log(`${name} requires ${required} arguments, and returns ${written(type)}`);
  parameters.forEach((p, place) => console.log(`${name} takes ${written(p.type)} in place ${place}`));
}

for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(entry)))) {
  const { name } = exported;
  const symbol = checker.getAliasedSymbol(exported);
  const isValue = symbol.flags & ts.SymbolFlags.Value && !ts.isTypeOnlyExportDeclaration(exported.declarations[0]);
  console.log(`${name} is ${isValue ? "a value" : "a type"}`);
  const type = checker.getDeclaredTypeOfSymbol(symbol);
  for (const base of type.getBaseTypes() ?? []) console.log(`${name} is a ${checker.typeToString(base)}`);
  if (isValue) checker.getTypeOfSymbol(symbol).getConstructSignatures().forEach((s) => describe(`new ${name}`, s));
  const members = type.getProperties().filter((member) => !member.name.startsWith("#"));
  if (name.endsWith("Options")) {
    console.log(`${name} requires [${members.filter(({ flags }) => !(flags & ts.SymbolFlags.Optional)).map((m) => m.name)}]`);
  }
  for (const member of members) {
    const full = `${name}.${checker.symbolToString(member)}`;
    const calls = checker.getTypeOfSymbol(member).getCallSignatures();
    calls.forEach((signature) => describe(full, signature));
    const optional = member.flags & ts.SymbolFlags.Optional ? "?" : "";
    if (calls.length === 0) console.log(`${full}${optional}: ${written((member.valueDeclaration ?? member.declarations[0]).type)}`);
  }
}

// Compiles each program of programs.cjs with the declarations of the package pawlock. It prints a JSON object
// with the first error of each program, or "". "NAME, upgraded" is the program after its upgrade step, if it has one.
//
//   types.cjs TYPESCRIPT USERS-MODULES PACKAGE EMPTY-DIRECTORY
const fs = require("node:fs");
const { prelude, programs } = require("./programs.cjs");

const [typescript, modules, root, dir] = process.argv.slice(2);
const ts = require(typescript);

const options = {
  strict: true, skipLibCheck: true, target: ts.ScriptTarget.ES2022, module: ts.ModuleKind.Node16,
  lib: ["lib.es2022.d.ts", "lib.esnext.disposable.d.ts"], types: ["node"], typeRoots: [`${typescript}/../@types`],
};

const declarations = { declaration: true, emitDeclarationOnly: true, noCheck: true, outDir: `${dir}/app/node_modules/pawlock` };
if (ts.createProgram([`${root}/src/index.ts`], { ...options, ...declarations }).emit().emitSkipped) throw new Error(`got no declarations from ${root}`);
fs.writeFileSync(`${declarations.outDir}/package.json`, `{ "types": "index.d.ts" }`);
fs.symlinkSync(modules, `${dir}/node_modules`);

const sources = Object.entries(programs).flatMap(([name, code]) => [[name, code], [`${name}, upgraded`, code.replace(/\/\*|\*\//g, "")]]);
const files = new Map(sources.map(([, code], i) => [code, `${dir}/app/${i}.mts`]));
for (const [code, file] of files) fs.writeFileSync(file, prelude + code);

const compiled = ts.createProgram([...files.values()], options);
function firstError(code) {
  const file = compiled.getSourceFile(files.get(code));
  const [error] = [...compiled.getSyntacticDiagnostics(file), ...compiled.getSemanticDiagnostics(file)];
  return error ? `${ts.flattenDiagnosticMessageText(error.messageText, " ")}\n${code}` : "";
}
console.log(JSON.stringify(Object.fromEntries(sources.map(([name, code]) => [name, firstError(code)]))));

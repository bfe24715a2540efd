// types.mjs FILE...: checks the types of the files, except older ones. Unlike tsc, it reports nothing in their imports.
import ts from "typescript";
import { older } from "./eslint.config.mjs";

const { options, errors } = ts.convertCompilerOptionsFromJson({
  allowJs: true,
  checkJs: true,
  strict: true,
  noEmit: true,
  target: "es2023",
  module: "preserve",
  moduleDetection: "force",
  typeRoots: ["node_modules/@types"],
}, import.meta.dirname);

/**
 * @param {string[]} files
 * @param {ts.CompilerOptions} platform
 */
function findingsIn(files, platform) {
  const program = ts.createProgram(files, { ...options, ...platform });
  return files.flatMap(file => ts.getPreEmitDiagnostics(program, program.getSourceFile(file)));
}

const files = process.argv.slice(2).filter(file => !older.includes(file));
const findings = [
  ...errors,
  // The product's scripts run in browsers, and all others in Node.js.
  ...findingsIn(files.filter(file => file.startsWith("src/")), { types: [] }),
  ...findingsIn(files.filter(file => !file.startsWith("src/")), { types: ["node"], lib: ["lib.es2023.d.ts"] }),
];
process.stdout.write(ts.formatDiagnostics(findings, ts.createCompilerHost(options)));
process.exitCode = findings.length === 0 ? 0 : 1;

// Paths are relative to the root of the repository.
import js from "@eslint/js";
import globals from "globals";

// The files of 0.10.0, which neither ESLint nor TypeScript checks.
// Change a path when its file moves, and add no new file.
export const older = [
  "src/Lab/Rendering/page.js",
  "src/Server/Admin/Pages/script/bytes.js",
  "src/Server/Admin/Pages/script/chart.js",
  "src/Server/Admin/Pages/script/dialog.js",
  "src/Server/Admin/Pages/script/difference.js",
  "src/Server/Admin/Pages/script/dom.js",
  "src/Server/Admin/Pages/script/drawing.js",
  "src/Server/Admin/Pages/script/edit.js",
  "src/Server/Admin/Pages/script/format.js",
  "src/Server/Admin/Pages/script/history.js",
  "src/Server/Admin/Pages/script/icons.js",
  "src/Server/Admin/Pages/script/load.js",
  "src/Server/Admin/Pages/script/locks.js",
  "src/Server/Admin/Pages/script/main.js",
  "src/Server/Admin/Pages/script/messages.js",
  "src/Server/Admin/Pages/script/nodes.js",
  "src/Server/Admin/Pages/script/overview.js",
  "src/Server/Admin/Pages/script/plot.js",
  "src/Server/Admin/Pages/script/plots.js",
  "src/Server/Admin/Pages/script/report.js",
  "src/Server/Admin/Pages/script/server.js",
  "src/Server/Admin/Pages/script/sessions.js",
  "src/Server/Admin/Pages/script/sign.js",
  "src/Server/Admin/Pages/script/signin.js",
  "src/Server/Admin/Pages/script/silos.js",
  "src/Server/Admin/Pages/script/top.js",
  "src/Server/Admin/Pages/script/transactions.js",
  "src/Server/Admin/Pages/script/trees.js",
];

export default [
  { ignores: older },
  js.configs.recommended,
  { rules: { eqeqeq: ["error", "smart"], "max-len": ["error", 120], "no-var": "error", "prefer-const": "error" } },
  { files: ["src/**"], languageOptions: { globals: globals.browser } },
  { ignores: ["src/**"], languageOptions: { globals: globals.node } },
];

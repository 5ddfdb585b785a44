// The package for bundlers. Node itself sets the condition "node-addons" of package.json, and always loads
// the CommonJS files: so import and require give it the same classes.
export * from "./dist/index.js";
export * as default from "./dist/index.js";

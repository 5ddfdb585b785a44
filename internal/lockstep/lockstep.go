// Package lockstep makes a build fail that mixes pawl modules of different internal contracts.
//
// go get can upgrade the root module alone. An older module would then run on internal packages
// whose meaning has changed. Therefore every module that imports an internal package names the
// constant below.
package lockstep

// UpgradeAllPawlModulesTogetherV4 names the contract between the root module and the others. Raise
// its number in each release that changes the meaning of package driver, or of an internal package
// that another module imports.
const UpgradeAllPawlModulesTogetherV4 = true

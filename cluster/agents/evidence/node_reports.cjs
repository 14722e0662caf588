// Node loads this before each program of a check. It makes Jest, Vitest and Mocha write their single tests into a file
// beside this one, in the JSON of Jest. Other programs are left alone, and so are runners that a test starts.
"use strict";

const fs = require("fs");
const path = require("path");

const report = path.join(__dirname, `${process.pid}.json`);

function addOptions(...options) {
  if (process.argv.some((word) => word.startsWith("--outputFile"))) return; // the project needs its own report
  const end = process.argv.indexOf("--");
  process.argv.splice(end < 0 ? process.argv.length : end, 0, ...options);
}

// Mocha has only one reporter at a time, so this listens beside it.
function listenToMocha(folder) {
  const { Runner } = require(folder);
  const run = Runner.prototype.run;
  Runner.prototype.run = function (...parameters) {
    process.env.SWOOSH_TEST_REPORT = report; // not earlier: Mocha may start itself again with options for Node
    const testResults = [];
    const note = (status) => (test) =>
      testResults.push({ name: test.file || "", assertionResults: [{ fullName: test.fullTitle(), status }] });
    // With --dry-run, Mocha reports every test as passed and runs none.
    if (!this._opts?.dryRun) this.on("pass", note("passed"));
    this.on("fail", note("failed"));
    this.once("end", () => fs.writeFileSync(report, JSON.stringify({ testResults })));
    return run.apply(this, parameters);
  };
}

function requestReport(program) {
  const mocha = /^(.*\/mocha)\/(?:bin\/[^/]+|lib\/cli\/cli\.js)$/.exec(program);
  if (mocha) {
    listenToMocha(mocha[1]);
  } else if (/\/jest(?:-cli)?\/bin\/jest\.js$/.test(program)) {
    process.env.SWOOSH_TEST_REPORT = report;
    addOptions("--json", `--outputFile=${report}`);
  } else if (program.endsWith("/vitest/vitest.mjs")) {
    process.env.SWOOSH_TEST_REPORT = report;
    addOptions("--reporter=default", "--reporter=json", `--outputFile.json=${report}`);
  }
}

if (!process.env.SWOOSH_TEST_REPORT && process.argv[1] && fs.existsSync(process.argv[1])) {
  requestReport(fs.realpathSync(process.argv[1]));
}

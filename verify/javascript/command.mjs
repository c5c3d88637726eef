#!/usr/bin/env node
// The command quorate-verify. It runs whenever this file is loaded, so the way in which it was started cannot matter.
import fs from "node:fs";
import process from "node:process";
import { parseArgs } from "node:util";

import { Refused, verify } from "./index.mjs";

const USAGE = `usage: quorate-verify --policy FILE [--receipt FILE] --status-proof FILE [--max-age 24h] CERT

The receipt is CERT.tlog-proof by default. The command prints "good" or the reason for a refusal.
Exit codes: 0 verified as good, 1 refused, 2 not run, 3 indeterminate.`;

const SECONDS = { s: 1, m: 60, h: 3600 };

// parse returns the certificate's path and the options.
function parse(args) {
  const names = ["policy", "receipt", "status-proof", "max-age"];
  const known = Object.fromEntries(names.map((name) => [name, { type: "string", multiple: true }]));
  const { values, positionals } = parseArgs({ args, options: known, allowPositionals: true });
  const options = {};
  for (const [name, given] of Object.entries(values)) {
    if (given.length > 1) throw new Error(`--${name} is given twice`);
    if (given[0] === "") throw new Error(`--${name} needs a value`);
    options[name] = given[0];
  }
  if (positionals.length !== 1 || !options.policy) throw new Error("give --policy and exactly one certificate");
  return [positionals[0], options];
}

// run verifies the certificate that the arguments name, and throws unless it is good.
function run(args) {
  const [certificate, options] = parse(args);
  const age = /^([0-9]{1,9})([smh])$/.exec(options["max-age"] ?? "24h");
  if (!age) throw new Error(`--max-age ${options["max-age"]} is not a duration such as 90s, 10m or 24h`);
  verify(fs.readFileSync(certificate), {
    policy: fs.readFileSync(options.policy),
    receipt: fs.readFileSync(options.receipt ?? `${certificate}.tlog-proof`),
    status: options["status-proof"] ? fs.readFileSync(options["status-proof"]) : null,
    maxAge: Number(age[1]) * SECONDS[age[2]],
  });
}

try {
  run(process.argv.slice(2));
  console.log("good");
} catch (error) {
  if (error instanceof Refused) {
    process.exitCode = error.indeterminate ? 3 : 1;
    console.log(error.reason);
  } else {
    process.exitCode = 2;
    console.error(`quorate-verify: ${error.message}\n${USAGE}`);
  }
}

// A token command, which does what a login helper does once a person has signed in: it redeems a refresh token, and prints the new
// ID token as an ExecCredential. It takes the issuer and the file with the refresh token, and counts its runs beside that file.

import { appendFileSync, readFileSync } from "node:fs";

const [issuer, file] = process.argv.slice(2);
const body = new URLSearchParams({ grant_type: "refresh_token", client_id: "tidemill-cli", refresh_token: readFileSync(file, "utf8") });
const response = await fetch(`${issuer}/protocol/openid-connect/token`, { method: "POST", body });
if (!response.ok) throw new Error(await response.text());
appendFileSync(`${file}.runs`, ".");
console.log(JSON.stringify({ kind: "ExecCredential", status: { token: (await response.json()).id_token } }));

#!/usr/bin/env bash
# A handler that speaks Lambda's Runtime API with curl, and returns each event unchanged. Its argument is a delay in seconds.
set -euo pipefail
api=http://$AWS_LAMBDA_RUNTIME_API/2018-06-01/runtime/invocation
shopt -s nocasematch
while response=$(curl -fsSi "$api/next"); do
  [[ $response =~ lambda-runtime-aws-request-id:\ ([[:graph:]]+) ]]
  sleep "$1"
  curl -fsS -o /dev/null --data-binary @- "$api/${BASH_REMATCH[1]}/response" <<< "${response#*$'\r\n\r\n'}"
done

#!/usr/bin/env bash
# Runs the example and checks its result. See README.md. With --only-install, it only installs the packages.
# With --stay, the cluster runs until Ctrl-C.
set -euo pipefail
# shellcheck source=examples/cluster.sh
. "$(dirname "$0")/../cluster.sh"
# shellcheck source=examples/servers.sh
. "$(dirname "$0")/../servers.sh"
check_arguments "$@"
runtimes=$repository/tests/runtimes.sh
"$runtimes" install-s3
[ "${1:-}" != --only-install ] || exit 0
prepare_environment
cd "$work"

new_password() { od -An -N16 -tx1 /dev/urandom | tr -d ' '; }
as() { weir --command-config "$1.properties" "${@:2}"; }

denied() { # REASON USER ARGUMENT...
  if as "${@:2}" > denied.log 2>&1 || ! grep -i "$1" denied.log; then
    echo "expected a refusal with '$1': ${*:2}" >&2
    cat denied.log >&2
    exit 1
  fi
}

echo "1. MinIO, and three nodes with TLS."
minio=$(address 0 3)
require_free "$minio"
AWS_SECRET_ACCESS_KEY=$(new_password)
export AWS_ACCESS_KEY_ID=archive AWS_SECRET_ACCESS_KEY AWS_ENDPOINT_URL=http://$minio AWS_EC2_METADATA_DISABLED=true
in_background minio "$runtimes" s3 "$work/minio" "${minio#*:}"
wait_until minio "$runtimes" s3-curl -X PUT "$AWS_ENDPOINT_URL/archive"
mkdir credentials
cat > credentials/archive.properties <<END
users=User:auditor
destinations=s3://archive/payments/,$AWS_ENDPOINT_URL
aws.endpoint.url=$AWS_ENDPOINT_URL
aws.access.key.id=$AWS_ACCESS_KEY_ID
secret.aws.secret.access.key=$AWS_SECRET_ACCESS_KEY
END

weir security init "$work/security" --node "1@$(address 1 1)" --node "2@$(address 2 1)" --node "3@$(address 3 1)" &> init.log
for id in 1 2 3; do
  for offset in 1 2 3 4; do require_free "$(address "$id" "$offset")"; done
  {
    sed 's/0\.0\.0\.0/127.0.0.1/g; /^weir.http.address=/d' "security/server-$id.properties"
    echo "weir.http.address=$(address "$id" 4)"
    echo "weir.delivery.allowed.destinations=s3://archive/,$AWS_ENDPOINT_URL"
    echo "weir.delivery.credentials.dir=$work/credentials"
  } > "node-$id.properties"
  in_background "node-$id" keep_running "$id"
done
export WEIR_COMMAND_CONFIG=$work/security/admin.properties
for id in 1 2 3; do wait_until "node-$id" weir broker wait "$id" --timeout 10; done

echo "2. The shop may write payments, and the auditor may deliver them."
for user in shop auditor; do
  new_password > "$user.password"
  weir user set "$user" --password-file "$user.password" > /dev/null
  cat > "$user.properties" <<END
bootstrap.servers=$(address 1 1),$(address 2 1),$(address 3 1)
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=$work/security/authority.pem
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="$user" password="$(< "$user.password")";
END
done
{
  weir acl add --allow-principal User:shop --producer --topic payments
  weir acl add --allow-principal User:auditor --delivery archive --topic payments
  weir topic create payments --partitions 3
  # Each broker leads a partition, so each has then applied the users and the ACLs.
  wait_until node-1 as shop topic offsets payments
  seq 100 | sed 's/.*/customer-& {"id":&,"card":"card-&"}/' | as shop produce payments --key-separator ' '
  as auditor delivery create archive --topic payments --from earliest --interval 1s \
    --to s3://archive/payments/ --credentials archive --jq 'del(.card)'
} > /dev/null

echo "3. The shop cannot read, the auditor cannot write, and a wrong password fails."
denied authoriz shop consume payments --from earliest --exit-at-end
denied authoriz auditor produce payments --value '{}'
sed 's/password="/&wrong/' shop.properties > wrong.properties
denied authenticat wrong topic list

read_archive() {
  "$runtimes" s3-curl "$AWS_ENDPOINT_URL/archive" | grep -oP '(?<=<Key>)[^<]*\.json' |
    while read -r key; do "$runtimes" s3-curl "$AWS_ENDPOINT_URL/archive/$key"; done
}
is_archived() { diff <(read_archive | sort) <(seq 100 | sed 's/.*/{"id":&}/' | sort); }
retry_for 60 is_archived
echo "MinIO has each of the 100 payments once, without its card."
stay_if "${1:-}" "https://$(address 1 4)/ (user auditor; the password is in $work/auditor.password)"

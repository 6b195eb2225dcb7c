external: {type: NodePort}
settings: {listener.name.external.sasl.enabled.mechanisms: PLAIN}
security:
  certificate: {secret: nodes, combined: false, commonName: node}
  protocol: SASL_PLAINTEXT
  externalProtocol: SASL_SSL
  externalSecret: public
  superUsers: [alice, bob]
  users: {alice: {secret: passwords, key: alice}, bob: {secret: passwords, key: bob}}
  secretSettings:
    delegation.token.secret.key: {secret: tokens, key: secret}
    listener.name.external.plain.sasl.jaas.config: {secret: users, key: jaas}
tieredStorage: {url: "s3://logs", credentials: {secret: bucket}}
deliveries: {credentialsSecret: grants}

# Three Weir nodes, each a broker and a controller. See containers.md.
#
# Containers of this project connect to weir-1:9092, weir-2:9092 and weir-3:9092.
# Programs on the host connect to localhost:9192, localhost:9292 and localhost:9392.
name: weir

services:
  weir-1:
    image: localhost/weir:latest
    environment:
      WEIR_NODE_ID: "1"
      WEIR_LISTENERS: INTERNAL://:9092,CONTROLLER://:9093,HOST://:9192
      WEIR_ADVERTISED_LISTENERS: INTERNAL://weir-1:9092,CONTROLLER://weir-1:9093,HOST://localhost:9192
      WEIR_CLUSTER_ID: compose-example
      WEIR_PROCESS_ROLES: broker,controller
      WEIR_CONTROLLER_QUORUM_VOTERS: 1@weir-1:9093,2@weir-2:9093,3@weir-3:9093
      WEIR_CONTROLLER_LISTENER_NAMES: CONTROLLER
      WEIR_INTER_BROKER_LISTENER_NAME: INTERNAL
      WEIR_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT
      WEIR_DEFAULT_REPLICATION_FACTOR: "3"
      WEIR_MIN_INSYNC_REPLICAS: "2"
      WEIR_WEIR_CONSOLE_REMOTE_ACCESS: anonymous
    ports:
      - "127.0.0.1:9192:9192"
      - "127.0.0.1:9144:9644"
    volumes:
      - data-1:/var/lib/weir
    healthcheck:
      test: ["CMD", "weir", "broker", "wait", "1", "-b", "weir-1:9092", "--timeout", "5"]
      interval: 5s
      timeout: 10s
      start_period: 60s

  weir-2:
    image: localhost/weir:latest
    environment:
      WEIR_NODE_ID: "2"
      WEIR_LISTENERS: INTERNAL://:9092,CONTROLLER://:9093,HOST://:9292
      WEIR_ADVERTISED_LISTENERS: INTERNAL://weir-2:9092,CONTROLLER://weir-2:9093,HOST://localhost:9292
      WEIR_CLUSTER_ID: compose-example
      WEIR_PROCESS_ROLES: broker,controller
      WEIR_CONTROLLER_QUORUM_VOTERS: 1@weir-1:9093,2@weir-2:9093,3@weir-3:9093
      WEIR_CONTROLLER_LISTENER_NAMES: CONTROLLER
      WEIR_INTER_BROKER_LISTENER_NAME: INTERNAL
      WEIR_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT
      WEIR_DEFAULT_REPLICATION_FACTOR: "3"
      WEIR_MIN_INSYNC_REPLICAS: "2"
      WEIR_WEIR_CONSOLE_REMOTE_ACCESS: anonymous
    ports:
      - "127.0.0.1:9292:9292"
      - "127.0.0.1:9244:9644"
    volumes:
      - data-2:/var/lib/weir
    healthcheck:
      test: ["CMD", "weir", "broker", "wait", "2", "-b", "weir-2:9092", "--timeout", "5"]
      interval: 5s
      timeout: 10s
      start_period: 60s

  weir-3:
    image: localhost/weir:latest
    environment:
      WEIR_NODE_ID: "3"
      WEIR_LISTENERS: INTERNAL://:9092,CONTROLLER://:9093,HOST://:9392
      WEIR_ADVERTISED_LISTENERS: INTERNAL://weir-3:9092,CONTROLLER://weir-3:9093,HOST://localhost:9392
      WEIR_CLUSTER_ID: compose-example
      WEIR_PROCESS_ROLES: broker,controller
      WEIR_CONTROLLER_QUORUM_VOTERS: 1@weir-1:9093,2@weir-2:9093,3@weir-3:9093
      WEIR_CONTROLLER_LISTENER_NAMES: CONTROLLER
      WEIR_INTER_BROKER_LISTENER_NAME: INTERNAL
      WEIR_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT
      WEIR_DEFAULT_REPLICATION_FACTOR: "3"
      WEIR_MIN_INSYNC_REPLICAS: "2"
      WEIR_WEIR_CONSOLE_REMOTE_ACCESS: anonymous
    ports:
      - "127.0.0.1:9392:9392"
      - "127.0.0.1:9344:9644"
    volumes:
      - data-3:/var/lib/weir
    healthcheck:
      test: ["CMD", "weir", "broker", "wait", "3", "-b", "weir-3:9092", "--timeout", "5"]
      interval: 5s
      timeout: 10s
      start_period: 60s

volumes:
  data-1:
  data-2:
  data-3:

# An Apache Camel route from MQTT to Weir. The MQTT topic becomes the key, so each truck's readings stay in order.
- route:
    from:
      uri: paho:trucks/#
      parameters:
        brokerUrl: tcp://{{env:MQTT_ADDRESS}}
        clientId: bridge
        cleanSession: false
        qos: 1
      steps:
        - setHeader:
            name: kafka.KEY
            header: CamelMqttTopic
        # Without synchronous, the bridge is faster, but acknowledges a reading to Mosquitto before Weir has it.
        - to: kafka:readings?brokers={{env:WEIR_BOOTSTRAP}}&synchronous=true

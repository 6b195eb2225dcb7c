# Of every release in the test: as small as file systems allow.
image: {repository: localhost/weir}
controller: {volume: {size: 512Mi}, resources: {requests: {cpu: 10m, memory: 32Mi}}}
monitoring: {serviceMonitor: true, alerts: true, dashboards: true}
broker: {volume: {size: 1Gi, autoscaling: {maxSize: 40Gi}}, resources: {requests: {cpu: 10m, memory: 32Mi}}}
aws: {enabled: true}
# The DNS of the test caches for 5 seconds.
minReadySeconds: 10

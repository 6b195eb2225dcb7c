tieredStorage: {url: "s3://logs/weir"}
settings:
  weir.replication.via: auto
  weir.zone.subnets: 10.0.0.0/20=a,10.0.16.0/20=b

standby: {secret: east, linkBack: true, settings: {partner.wait.ms: -1}}

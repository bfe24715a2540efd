apiVersion: v2
name: grainkeeper
description: An ensemble of GrainKeeper servers with TLS
version: 0.9.0
appVersion: 0.9.0

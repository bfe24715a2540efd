apiVersion: v2
name: grainkeeper
description: An ensemble of GrainKeeper servers with TLS
version: 0.12.0
appVersion: 0.12.0

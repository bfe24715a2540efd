apiVersion: v2
name: grainkeeper
description: An ensemble of three GrainKeeper servers with TLS
version: 0.1.0

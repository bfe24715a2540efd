namespace GrainKeeper.Endpoint.Tests.Transport;

/// <summary>Tests the output of a connection that uses a poller.</summary>
[Trait("Needs", "Linux")]
public sealed class PolledOutputTests() : OutputTests(ReceiveMode.Polled);

using GrainKeeper.Endpoint.Tests.Hosting;

namespace GrainKeeper.Endpoint.Tests.Transport;

/// <summary>Tests the input of a connection that uses a poller.</summary>
[Collection(ProcessMeasurementCollection.Name)]
[Trait("Needs", "Linux")]
public sealed class PolledInputTests() : InputTests(ReceiveMode.Polled);

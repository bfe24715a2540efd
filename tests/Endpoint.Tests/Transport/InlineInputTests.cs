using GrainKeeper.Endpoint.Tests.Hosting;

namespace GrainKeeper.Endpoint.Tests.Transport;

/// <summary>Tests the input of a connection that is read on its poller's thread.</summary>
[Collection(ProcessMeasurementCollection.Name)]
[Trait("Needs", "Linux")]
public sealed class InlineInputTests() : InputTests(ReceiveMode.Inline);

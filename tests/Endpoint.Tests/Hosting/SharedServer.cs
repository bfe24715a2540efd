namespace GrainKeeper.Endpoint.Tests.Hosting;

/// <summary>A server with the default settings, for tests that use their own paths and count nothing.</summary>
public sealed class SharedServer : IAsyncLifetime
{
    internal EndpointServer Server { get; private set; } = null!;

    public async Task InitializeAsync() => Server = await EndpointServer.StartAsync();

    public async Task DisposeAsync() => await Server.DisposeAsync();
}

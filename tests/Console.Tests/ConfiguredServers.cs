using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Console.Tests;

/// <summary>Servers in this process, each with the text of a <c>zoo.cfg</c> or a JSON file.</summary>
internal sealed class ConfiguredServers : IAsyncDisposable
{
    private readonly List<IHost> _hosts = [];

    public TemporaryDirectory Folder { get; } = new();

    public async Task<ServerConfiguration> StartAsync(int id, string text, params string[] settings)
    {
        var file = Folder.Below(text.StartsWith('{') ? $"{id}.json" : $"{id}.cfg");
        await File.WriteAllTextAsync(file, text);
        var configuration = ServerConfigurationLoader.Load(
            new() { File = file, Id = id, Settings = ["syncTimeout=30000", .. settings] });
        _hosts.Add(ServerHost.Build(configuration, new() { LogLevel = LogLevel.Warning }));
        await _hosts[^1].StartAsync();
        return configuration;
    }

    public async ValueTask DisposeAsync()
    {
        await Task.WhenAll(_hosts.Select(async host =>
        {
            await host.StopAsync();
            await ((IAsyncDisposable)host).DisposeAsync();
        }));
        Folder.Dispose();
    }
}

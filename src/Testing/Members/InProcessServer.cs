using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using Microsoft.Extensions.Hosting;

namespace GrainKeeper.Testing.Members;

/// <summary>One incarnation of a server in the test's process, with the product's own host.</summary>
internal sealed class InProcessServer(ServerConfiguration configuration, ServerHostOptions options) : IAsyncDisposable
{
    private readonly IHost _host = ServerHost.Build(configuration, options);
    private int _ended;

    /// <summary>The server's services, which are also available before its start.</summary>
    public IServiceProvider Services => _host.Services;

    /// <summary>Starts the server, and disposes of it if that fails.</summary>
    public async Task StartAsync()
    {
        try
        {
            await _host.StartAsync().ConfigureAwait(false);
        }
        catch
        {
            try
            {
                await DisposeAsync().ConfigureAwait(false);
            }
            catch (InvalidOperationException)
            {
                // A silo that failed early in its start cannot be stopped.
            }

            throw;
        }
    }

    /// <summary>Stops the server as an operator does.</summary>
    public Task StopAsync() => EndAsync(CancellationToken.None);

    /// <summary>Ends the server without a shutdown, if it still runs.</summary>
    public ValueTask DisposeAsync() => new(EndAsync(new CancellationToken(canceled: true)));

    private async Task EndAsync(CancellationToken shutdown)
    {
        if (Interlocked.Exchange(ref _ended, 1) == 0)
        {
            await using var disposal = ((IAsyncDisposable)_host).ConfigureAwait(false);
            await _host.StopAsync(shutdown).ConfigureAwait(false);
        }
    }
}

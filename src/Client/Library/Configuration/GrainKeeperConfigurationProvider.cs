using System.Text;
using System.Threading.Channels;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using Microsoft.Extensions.Configuration;

namespace GrainKeeper.Client.Configuration;

/// <summary>Reads a node and its descendants. Reloads them after each change, and after each new connection, because changes may have been missed while disconnected.</summary>
internal sealed class GrainKeeperConfigurationProvider(GrainKeeperConfigurationSource source, Func<GrainKeeperClientOptions, GrainKeeperClient> start)
    : ConfigurationProvider, IDisposable
{
    private static readonly TimeSpan RetryPause = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan CloseTimeout = TimeSpan.FromSeconds(2);
    private readonly Channel<bool> _changes = Channel.CreateBounded<bool>(new BoundedChannelOptions(1) { FullMode = BoundedChannelFullMode.DropWrite });
    private readonly CancellationTokenSource _stop = new();
    private GrainKeeperClient? _client;
    private Task? _reloading;
    private bool _isWatched;

    public override void Load()
    {
        if (_client is not null)
        {
            _changes.Writer.TryWrite(true);
            return;
        }

        var client = _client = start(source.Client with { RenewSession = true });
        client.StateChanged += state =>
        {
            if (state == ClientState.Connected)
            {
                _changes.Writer.TryWrite(true);
            }
        };
        try
        {
            // The configuration interface is synchronous.
            Task.Run(() => FirstAsync(client)).GetAwaiter().GetResult();
        }
        catch (Exception e) when (source.Optional && e is GrainKeeperException or InvalidOperationException)
        {
            _changes.Writer.TryWrite(true);
        }
        catch
        {
            // The program fails to start, and would not dispose of this provider.
            Dispose();
            throw;
        }

        _reloading = Task.Run(() => ReloadAsync(client));
    }

    public void Dispose()
    {
        _stop.Cancel();
        var closing = Task.Run(async () =>
        {
            await (_reloading ?? Task.CompletedTask).ConfigureAwait(false);
            if (_client is { } client)
            {
                await client.DisposeAsync().ConfigureAwait(false);
            }
        });
        closing.Wait(CloseTimeout);
    }

    private async Task FirstAsync(GrainKeeperClient client)
    {
        await client.ConnectedAsync(_stop.Token).ConfigureAwait(false);
        await WatchAsync(client).ConfigureAwait(false);
        Data = await ReadAsync(client).ConfigureAwait(false) ?? throw new InvalidOperationException($"the configuration node {source.Path} does not exist: create it, or make the source optional");
    }

    private async Task WatchAsync(GrainKeeperClient client)
    {
        if (!_isWatched)
        {
            await client.AddWatchAsync(source.Path, WatchMode.PersistentRecursive, _ => _changes.Writer.TryWrite(true), cancellationToken: _stop.Token).ConfigureAwait(false);
            _isWatched = true;
        }
    }

    private async Task ReloadAsync(GrainKeeperClient client)
    {
        while (!_stop.IsCancellationRequested)
        {
            try
            {
                await _changes.Reader.ReadAsync(_stop.Token).ConfigureAwait(false);
                await Task.Delay(source.ReloadDelay, _stop.Token).ConfigureAwait(false);
                _changes.Reader.TryRead(out _);
                await WatchAsync(client).ConfigureAwait(false);
                if (await ReadAsync(client).ConfigureAwait(false) is { } data && !Same(data))
                {
                    Data = data;
                    OnReload();
                }
            }
            catch (AggregateException e)
            {
                // A subscriber of OnReload has failed, for example on a value that it cannot bind. Keep the loop
                // running, so that a corrected value is still loaded.
                client.ReportCallbackFailure(e);
            }
            catch (OperationCanceledException)
            {
                return;
            }
            catch (Exception e) when (e is GrainKeeperException or InvalidOperationException && !client.IsSessionEnded)
            {
                // The last configuration remains in use until the nodes can be read again.
                await Task.Delay(RetryPause, _stop.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                _changes.Writer.TryWrite(true);
            }
            catch (Exception e) when (e is GrainKeeperException or ObjectDisposedException)
            {
                return;
            }
        }
    }

    private async Task<Dictionary<string, string?>?> ReadAsync(GrainKeeperClient client)
    {
        var data = new Dictionary<string, string?>(StringComparer.OrdinalIgnoreCase);
        var waiting = new Queue<(string Path, string Key)>([(Chroot.Node(source.Path), string.Empty)]);
        for (var nodes = 0; waiting.TryDequeue(out var next); nodes++)
        {
            if (nodes == source.MaxNodes)
            {
                throw new InvalidOperationException($"more than {source.MaxNodes} nodes are below {source.Path}: choose a path further down, or raise MaxNodes");
            }

            try
            {
                var node = await client.GetDataAsync(next.Path, cancellationToken: _stop.Token).ConfigureAwait(false);
                if (next.Key.Length > 0 && node.Data.Length > 0)
                {
                    data[next.Key] = Encoding.UTF8.GetString(node.Data.Span);
                }

                if (node.Stat.NumChildren > 0)
                {
                    foreach (var name in (await client.GetChildrenAsync(next.Path, cancellationToken: _stop.Token).ConfigureAwait(false)).Names)
                    {
                        waiting.Enqueue(($"{(next.Path == "/" ? string.Empty : next.Path)}/{name}", next.Key.Length == 0 ? name : $"{next.Key}:{name}"));
                    }
                }
            }
            catch (NoNodeException) when (next.Key.Length > 0)
            {
                // The node was deleted during the read, which triggers another reload.
                continue;
            }
            catch (NoNodeException)
            {
                return null;
            }
        }

        return data;
    }

    private bool Same(Dictionary<string, string?> data) =>
        data.Count == Data.Count && data.All(d => Data.TryGetValue(d.Key, out var value) && value == d.Value);
}

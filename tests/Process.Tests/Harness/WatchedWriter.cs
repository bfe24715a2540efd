using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Process.Tests.Harness;

/// <summary>A client that creates, changes and deletes nodes below a parent, and derives from the responses which events a watch must deliver.</summary>
internal sealed class WatchedWriter(GrainKeeperClient client, string parent, int number)
{
    private volatile bool _stopping;
    private Task _running = Task.CompletedTask;
    private int _count;

    public GrainKeeperClient Client => client;

    public WritePace Pace { get; } = new();

    /// <summary>The acknowledged changes with their zxids. A deletion has −1, because its response contains no zxid.</summary>
    public List<(WatchEventType Type, string Path, long Zxid)> Answered { get; } = [];

    /// <summary>The number of answered writes.</summary>
    public int Count => Volatile.Read(ref _count);

    public bool Failed => _running.IsFaulted;

    public void Start() => _running = Task.Run(WorkAsync);

    public async Task StopAsync()
    {
        _stopping = true;
        await _running.WaitAsync(TimeSpan.FromSeconds(60));
    }

    private async Task WorkAsync()
    {
        for (var i = 0; !_stopping; i++)
        {
            var path = string.Create(CultureInfo.InvariantCulture, $"{parent}/{number}-{i}");
            Note(WatchEventType.NodeCreated, path, (await client.CreateAsync(path, new byte[10])).Stat.Czxid);
            Note(WatchEventType.NodeDataChanged, path, (await client.SetDataAsync(path, new byte[20])).Mzxid);
            if (i % 3 != 0)
            {
                await client.DeleteAsync(path);
                Note(WatchEventType.NodeDeleted, path, -1);
            }

            await Pace.PauseAsync(Count);
        }
    }

    private void Note(WatchEventType type, string path, long zxid)
    {
        Answered.Add((type, path, zxid));
        Volatile.Write(ref _count, Answered.Count);
    }
}

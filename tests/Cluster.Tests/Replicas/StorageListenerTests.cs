using GrainKeeper.Grains.Replica;

namespace GrainKeeper.Cluster.Tests.Replicas;

/// <summary>Tests events of a tree's storage before and after its replica subscribes to them.</summary>
public sealed class StorageListenerTests
{
    private readonly StorageListener _listener = new();
    private readonly List<Exception> _failures = [];
    private int _wakes;

    [Fact]
    public void Token_persisted_before_Connect_is_returned_once()
    {
        _listener.Persisted(3);
        _listener.Persisted(5);
        Connect();

        Assert.Equal(1, _wakes);
        Assert.True(_listener.HasProgress);
        Assert.True(_listener.TryTake(out var token));
        Assert.Equal(5, token);
        Assert.False(_listener.HasProgress);
        Assert.False(_listener.TryTake(out _));
        Assert.Empty(_failures);
    }

    [Fact]
    public void First_failure_before_Connect_is_reported_on_Connect()
    {
        var first = new IOException("the first");
        _listener.Failed(first);
        _listener.Failed(new IOException("the second"));
        Connect();

        Assert.Same(first, Assert.Single(_failures));
    }

    [Fact]
    public void Tokens_and_failures_after_Connect_are_reported_immediately()
    {
        Connect();
        Assert.False(_listener.HasProgress);

        _listener.Persisted(7);
        Assert.Equal(2, _wakes);
        Assert.True(_listener.TryTake(out var token));
        Assert.Equal(7, token);

        var error = new IOException("a failure");
        _listener.Failed(error);
        Assert.Same(error, Assert.Single(_failures));
    }

    [Fact]
    public async Task Token_persisted_during_Connect_is_not_missed()
    {
        for (var round = 0; round < 2_000; round++)
        {
            var listener = new StorageListener();
            var woken = new TaskCompletionSource();
            using var both = new Barrier(2);
            var persisted = Task.Run(() =>
            {
                both.SignalAndWait();
                listener.Persisted(1);
            });
            both.SignalAndWait();
            listener.Connect(
                () =>
                {
                    if (listener.HasProgress)
                    {
                        woken.TrySetResult();
                    }
                },
                _ => { });
            await persisted;
            await woken.Task.WaitAsync(TimeSpan.FromSeconds(30));
        }
    }

    private void Connect() => _listener.Connect(() => _wakes++, _failures.Add);
}

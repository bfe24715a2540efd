using GrainKeeper.Orleans.Enlistment;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>A state is fenced only if its activation has changed the ETag since its last load or failure.</summary>
public sealed class FencedStorageTests
{
    private readonly HeldStorage _inner = new();
    private readonly FencedStorage<Coins> _storage;

    public FencedStorageTests() => _storage = new(_inner);

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Write_of_Orleans_fences_only_when_it_has_succeeded(bool succeeds)
    {
        await _storage.Load();
        var writing = _inner.Hold(() => StoreAsync("0"));

        var early = await _storage.TryFenceAsync();
        await _inner.EndAsync(writing, succeeds);

        Assert.Equal((false, succeeds), (early, await _storage.TryFenceAsync()));
        Assert.Equal(["load", "store 0"], _inner.Calls);
    }

    [Fact]
    public async Task Failed_write_ends_the_fence_of_an_earlier_one()
    {
        await StoreAsync("0");

        await _inner.EndAsync(_inner.Hold(() => StoreAsync("1")), succeeds: false);

        Assert.False(await _storage.TryFenceAsync());
    }

    [Fact]
    public async Task Load_ends_the_fence_and_is_followed_by_one_write_whose_ETag_Orleans_gets()
    {
        await StoreAsync("0");
        var loading = _inner.Hold(_storage.Load);

        var early = await _storage.TryFenceAsync();
        await _inner.EndAsync(loading, succeeds: true);

        Assert.Equal((false, true, true), (early, await _storage.TryFenceAsync(), await _storage.TryFenceAsync()));
        await StoreAsync("1");
        Assert.Equal(["store 0", "load", "store 1", "store 2"], _inner.Calls);
    }

    [Fact]
    public async Task Load_that_a_write_has_overtaken_is_no_base_for_a_fence()
    {
        var loading = _inner.Hold(_storage.Load);
        await StoreAsync("0");
        await _inner.EndAsync(loading, succeeds: true);

        Assert.True(await _storage.TryFenceAsync());

        Assert.Equal(["load", "store 0"], _inner.Calls);
    }

    [Theory]
    [InlineData(true, "1")]
    [InlineData(false, "0")]
    public async Task Load_waits_for_a_running_fence_whose_failure_reaches_its_caller(bool succeeds, string tag)
    {
        await _storage.Load();
        var fencing = _inner.Hold(_storage.TryFenceAsync);

        var loading = _storage.Load();
        await _inner.EndAsync(fencing, succeeds);

        Assert.Equal((succeeds, tag), (fencing.IsCompletedSuccessfully, (await loading).ETag));
    }

    private Task<string> StoreAsync(string tag) => _storage.Store(tag, new(), [], null, null);

    /// <summary>Its ETag is the number of its writes.</summary>
    private sealed class HeldStorage : ITransactionalStateStorage<Coins>
    {
        private readonly TaskCompletionSource<bool> _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private bool _holds;
        private int _writes;

        public List<string> Calls { get; } = [];

        /// <summary>Starts an operation that waits in the storage until <see cref="EndAsync"/>.</summary>
        public T Hold<T>(Func<T> start)
        {
            _holds = true;
            var operation = start();
            _holds = false;
            return operation;
        }

        public async Task EndAsync(Task held, bool succeeds)
        {
            _ended.SetResult(succeeds);
            await Task.WhenAny(held);
        }

        public async Task<TransactionalStorageLoadResponse<Coins>> Load()
        {
            await RunAsync("load");
            return new($"{_writes}", new(), 0, new(), []);
        }

        public async Task<string> Store(
            string? expectedETag,
            TransactionalStateMetaData metadata,
            List<PendingTransactionState<Coins>>? statesToPrepare,
            long? commitUpTo,
            long? abortAfter)
        {
            await RunAsync($"store {expectedETag}");
            return $"{++_writes}";
        }

        private async Task RunAsync(string call)
        {
            Calls.Add(call);
            if (_holds && !await _ended.Task)
            {
                throw new TimeoutException();
            }
        }
    }
}

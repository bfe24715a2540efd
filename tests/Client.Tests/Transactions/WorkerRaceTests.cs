using System.Reflection;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The tree changes between a worker's requests, or its server lags.</summary>
public sealed class WorkerRaceTests : RecipeTest
{
    private static readonly EnlistedTransactionRecord InDoubt =
        new() { Decision = EnlistedTransactionRecord.Lost, Databases = [new("orders", "1")] };

    private readonly HashSet<string> _known = [];
    private readonly AdvanceableTimeProvider _clock = new();
    private GrainKeeperClient _client = null!;
    private Interceptor _server = null!;
    private RecoveryWorker _worker = null!;
    private string _id = "";

    private WorkerRoundTests.Database Orders { get; } = new();

    private RecordStore Store => _client.EnlistedTransactions;

    [Fact]
    public async Task Record_that_a_lagging_server_lacks_is_not_taken_for_an_abort()
    {
        await StartAsync(InDoubt with { Decision = "commit" });
        (Orders.Prepared, _server.IsLagging) = ([_id + "/1"], true);

        await RoundAsync();

        Assert.Equal([$"commit {_id}/1"], Orders.Calls);
        var state = await new RecordStore((IGrainKeeperClient)_server).EndAsync(_id, default);
        Assert.Equal(EnlistedTransactionState.Committed, state);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Promotion_after_a_list_leaves_a_transaction_without_a_record_in_doubt(bool isListed)
    {
        await StartAsync(InDoubt);
        await Store.RemoveAsync(_id);
        Orders.Prepared = isListed ? [_id + "/1"] : [];
        Orders.Answering = async () =>
        {
            (Orders.Prepared, Orders.Answering) = ([_id + "/1"], () => Task.CompletedTask);
            Replica.BecomeFormerStandby(isPromoted: true);
            await Eventually.Is(
                async () => await Record.ExceptionAsync(() => _client.SetDataAsync("/", "new")) is null,
                "a write in the new epoch");
        };

        await RoundAsync();
        await RoundAsync();

        Assert.Empty(Orders.Calls);
        Assert.Equal(EnlistedTransactionState.InDoubt, (await Store.ReadAsync(_id, default))?.State);
    }

    [Fact]
    public async Task Worker_of_grains_keeps_a_record_in_doubt()
    {
        await StartAsync(InDoubt);
        var grains = new InquiringDatabase("1", (_, _) => Task.FromResult<string?>(null));

        await _worker.RecoverAsync(grains, [_id], default);

        Assert.Equal(InDoubt.Encode(), (await Store.ReadAsync(_id, default))?.Record.Encode());
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Record_that_has_changed_since_its_read_is_not_deleted(bool isFinished)
    {
        await StartAsync(isFinished ? InDoubt.WithFinished(["1"]) with { Decision = "commit" } : InDoubt);
        await RoundAsync();
        _clock.Advance(2 * RecordLifetime.OfOutcome);
        var changed = InDoubt with { Databases = [new("stock", "2")] };
        Orders.Answering = () => Store.WriteAsync(_id, changed);

        await RoundAsync();

        Assert.Equal(changed.Encode(), (await Store.ReadAsync(_id, default))?.Record.Encode());
    }

    [Fact]
    public async Task Program_does_not_overwrite_a_doubt_when_it_marks_a_database()
    {
        await StartAsync(InDoubt with { Decision = "commit" });
        _server.BeforeWrite = () => _ = Store.WriteAsync(_id, InDoubt);

        await Assert.ThrowsAsync<BadVersionException>(
            () => new RecordStore((IGrainKeeperClient)_server).MarkFinishedAsync(_id, ["1"], default));

        Assert.Equal(InDoubt.Encode(), (await Store.ReadAsync(_id, default))?.Record.Encode());
    }

    private async Task StartAsync(EnlistedTransactionRecord record)
    {
        _client = await ConnectAsync(LoopbackReplica.Options() with { RenewSession = true });
        var proxy = DispatchProxy.Create<IGrainKeeperClient, Interceptor>();
        (_server = (Interceptor)proxy).Target = _client;
        _worker = new(proxy, _clock, NullLogger.Instance);
        _id = await Store.CreateAsync(new());
        await _client.TryMultiAsync(RecordStore.CommitEncoded(_id, record.Encode()));
    }

    private Task RoundAsync() => _worker.RecoverAsync(Orders, _known, default);

    public class Interceptor : DispatchProxy
    {
        internal IGrainKeeperClient Target { get; set; } = null!;

        /// <summary>Whether only linearizable reads find records.</summary>
        internal bool IsLagging { get; set; }

        internal Action? BeforeWrite { get; set; }

        protected override object? Invoke(MethodInfo? targetMethod, object?[]? args)
        {
            if (IsLagging && args is [IReadOnlyList<TreeRead> reads, not ReadConsistency.Linearizable, _])
            {
                args[0] = reads.Select(_ => new TreeRead.Data("/missing")).ToArray();
            }

            (targetMethod!.Name == nameof(IGrainKeeperClient.SetDataAsync) ? BeforeWrite : null)?.Invoke();
            return targetMethod.Invoke(Target, args);
        }
    }
}

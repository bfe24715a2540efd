using System.Collections.Concurrent;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Grains;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Quorum;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The record names the changed states of grains before their prepare, and stays until their abort.</summary>
public sealed class NamedStatesTests : ScriptedCommitTest
{
    [Theory]
    [InlineData(false, "states", 1)]
    [InlineData(true, "states", 1)]
    [InlineData(false, null, 0)]
    public async Task One_write_names_the_changed_states_before_the_prepare(bool hasLock, string? states, int writes)
    {
        await using var commit = await BeginAsync(hasLock);
        EnlistedTransaction? found = null;
        Enlist(new Grains(Calls, () => states)).Preparing = async _ => found = await ReadAsync();

        Assert.Equal(Committed, await CommitAsync());

        Assert.Equal((EnlistedTransactionState.Open, writes), (found!.State, found.Version));
        Assert.Equal(states, found.Record.Databases.Single().Xids.SingleOrDefault());
    }

    [Fact]
    public async Task Program_without_its_owner_names_and_prepares_nothing()
    {
        await using var commit = await BeginAsync();
        Enlist(new Grains(Calls, () => "states")).RollingBack = Fail;
        await Client.EnlistedTransactions.EndAsync(await commit.GetIdAsync(), default);

        Assert.IsType<TransactionOutcome.Aborted>(await CommitAsync());

        Assert.Equal(["roll back g"], Calls);
        Assert.Empty((await ReadAsync())!.Record.Databases.Single().Xids);
    }

    [Fact]
    public async Task Grains_that_cannot_name_their_states_vote_No()
    {
        await using var commit = await BeginAsync();
        Enlist(new Grains(Calls, () => throw new IOException("a call has failed")));

        var aborted = Assert.IsType<TransactionOutcome.Aborted>(await CommitAsync());

        Assert.Equal(("g: a call has failed", "roll back g"), (aborted.Reason, Calls.Single()));
        Assert.IsType<IOException>(commit.Cause);
        await TreeBecomesAsync("missing");
    }

    [Fact]
    public async Task Record_of_an_abort_is_unfinished_until_a_worker_has_delivered_it()
    {
        await using var commit = await BeginAsync();
        var grains = Enlist(new Grains(Calls, () => "states"));
        (grains.Preparing, grains.RollingBack) = (Fail, Fail);
        await CommitAsync();
        await TreeBecomesAsync("Aborted g");
        var worker = new RecoveryWorker(Client, TimeProvider.System, NullLogger.Instance);
        List<string> aborted = [];
        var database = new InquiringDatabase("g", (_, _) => throw new InvalidOperationException("it has aborted"))
        {
            Abort = (xid, token) =>
            {
                aborted.Add(xid);
                return aborted.Count == 1 ? Fail(token) : Task.CompletedTask;
            },
        };
        HashSet<string> known = [await commit.GetIdAsync()];

        await Assert.ThrowsAsync<IOException>(() => worker.RecoverAsync(database, known, default));
        Assert.Equal("Aborted g", await ReadTreeAsync());
        await worker.RecoverAsync(database, known, default);

        Assert.Equal("Aborted", await ReadTreeAsync());
        Assert.Equal(["states", "states"], aborted);
    }

    [Theory]
    [InlineData(0x1a)]
    [InlineData(long.MaxValue)]
    public void Marked_reference_names_the_same_record(long zxid)
    {
        var reference = new RecordReference($"{Guid.AllBitsSet}", new Zxid(zxid));

        Assert.Equal(reference, RecordReference.Parse(EnlistedState.MarkAsNamed($"{reference}")));
    }

    private async Task<EnlistedTransaction?> ReadAsync() =>
        await Client.EnlistedTransactions.ReadAsync(await Commit.GetIdAsync(), default);

    private sealed class Grains(ConcurrentQueue<string> calls, Func<string?> name)
        : Participant("g", calls), INamingResource
    {
        public Task<string?> NameStatesAsync(CancellationToken cancellationToken) => Task.FromResult(name());
    }
}

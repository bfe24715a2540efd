using System.Reflection;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using Orleans.Transactions;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>A grain votes Yes and reports a commit only if its storage proves that, whatever Orleans answers.</summary>
[Collection(nameof(GrainKeeperFixture))]
[Trait("Tier", "Full")]
public sealed class GrainVoteTests(GrainKeeperFixture keeper)
{
    [Theory]
    [InlineData(false, "has not stored this reader: try again")]
    [InlineData(true, "could not write its storage: see the log of its silo")]
    public async Task Reader_that_Orleans_answers_without_a_write_aborts_the_transaction(bool fails, string reason)
    {
        var answer = fails
            ? Task.FromException<TransactionalStatus>(new IOException("no"))
            : Task.FromResult(TransactionalStatus.Ok);
        await using var bank = await StartAsync(
            Intercept(nameof(IPurse.Read), nameof(ITransactionalResource.CommitReadOnly), answer));
        var (read, written) = (bank.NewPurse(), bank.NewPurse());
        await using var transaction = await bank.AddAsync(30, [written]);
        await transaction.EnlistAsync(bank.Grains, read.Read);

        var aborted = Assert.IsType<TransactionOutcome.Aborted>(await transaction.TryCommitAsync());

        Assert.Contains(reason, aborted.Reason, StringComparison.Ordinal);
        Assert.Equal(0, bank.Storage.AccessesOf(read).Writes);
        await bank.SettlesAsync(written, 0);
    }

    [Fact]
    public async Task Commit_that_Orleans_acknowledges_without_a_write_is_repeated_in_a_new_activation()
    {
        await using var bank = await StartAsync(
            Intercept(nameof(IPurse.Add), nameof(ITransactionalResource.Confirm), Task.CompletedTask));
        var purse = bank.NewPurse();
        await using var transaction = await bank.AddAsync(30, [purse]);

        await transaction.CommitOrThrowAsync();

        await bank.SettlesAsync(purse, 30);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Repeated_request_to_prepare_is_refused_and_keeps_the_first_vote(bool writes)
    {
        Exception? refusal = null;
        await using var bank = await StartAsync(async call =>
        {
            await call.Invoke();
            if (call.MethodName == "PrepareAsync")
            {
                var vote = call.Response;
                refusal = await Record.ExceptionAsync(call.Invoke);
                call.Response = vote;
            }
        });
        var purse = bank.NewPurse();
        await using var transaction = await bank.Keeper.Transactions.BeginAsync();
        await transaction.EnlistAsync(bank.Grains, () => writes ? purse.Add(30) : purse.Read());

        await transaction.CommitOrThrowAsync();

        Assert.Contains("was already asked to prepare", refusal?.Message, StringComparison.Ordinal);
        await bank.SettlesAsync(purse, writes ? 30 : 0);
    }

    [Theory]
    [InlineData("no answer", false)]
    [InlineData("a change", false)]
    [InlineData("a change", true)]
    public async Task Released_read_aborts_the_transaction_unless_it_is_repeated_unchanged(string cause, bool isSame)
    {
        IPurse read = null!;
        await using var bank = await StartAsync(async call =>
        {
            if (call.MethodName == "ReadAsync")
            {
                await (cause == "a change" ? PurseCluster.RunElsewhere(() => read.Add(5)) : throw new IOException());
            }

            await call.Invoke();
        });
        read = bank.NewPurse();
        var written = isSame ? read : bank.NewPurse();
        await using var caller = await bank.Keeper.Transactions.BeginAsync();

        var outcome = await Record.ExceptionAsync(() => caller.CallServiceAsync<int>(async token =>
        {
            var branch = await bank.Keeper.Transactions.JoinAsync(token, async (_, _) =>
            {
                var balance = await read.Read();
                await Task.WhenAny(read.Add(-2_000));
                return await written.Add(30 - balance);
            });
            return (branch.Result, branch.Vote);
        }));

        Assert.True(Assert.IsType<CommitAbortedException>(outcome).IsTransient);
        await bank.SettlesAsync(written, isSame ? 5 : 0);
    }

    [Fact]
    public async Task Any_failure_of_the_storage_is_a_No_that_reaches_the_caller()
    {
        await using var bank = await StartAsync(call => call.Invoke());
        Exception[] failures =
        [
            new OrleansException("plain"), new global::Orleans.Storage.InconsistentStateException("derived"),
            new Npgsql.NpgsqlException("of a library"), new IOException("with data") { Data = { ["key"] = this } },
        ];

        foreach (var failure in failures)
        {
            var purse = bank.NewPurse();
            bank.Storage.BeforeWrite(purse, _ => throw failure);
            await using var transaction = await bank.AddAsync(30, [purse]);

            var aborted = await Assert.ThrowsAsync<CommitAbortedException>(() => transaction.CommitOrThrowAsync());

            Assert.EndsWith($"write its storage: {failure.Message}", aborted.Message, StringComparison.Ordinal);
            Assert.Equal((0, 0), bank.Storage.Of(purse));
        }
    }

    /// <summary>After a call of a grain, Orleans answers one of its own methods there without doing anything.</summary>
    private static IncomingGrainCallFilterDelegate Intercept(string after, string method, Task answer) => async call =>
    {
        await call.Invoke();
        if (call.MethodName == after)
        {
            var inner = call.TargetContext.GetGrainExtension<ITransactionalResourceExtension>();
            var proxy = DispatchProxy.Create<ITransactionalResourceExtension, Interceptor>();
            ((Interceptor)proxy).Call = (target, args) => target.Name == method ? answer : target.Invoke(inner, args);
            call.TargetContext.SetComponent(proxy);
        }
    };

    private async Task<PurseCluster> StartAsync(IncomingGrainCallFilterDelegate filter) =>
        await new PurseCluster(await PurseCluster.CreateChrootAsync(keeper), new())
        {
            Configure = silo => silo.UseGrainKeeperTransactions().AddIncomingGrainCallFilter(filter),
        }.StartAsync();
}

/// <summary>Passes all calls of an interface to a delegate.</summary>
public class Interceptor : DispatchProxy
{
    internal Func<MethodInfo, object?[]?, object?> Call { get; set; } = null!;

    protected override object? Invoke(MethodInfo? targetMethod, object?[]? args) => Call(targetMethod!, args);
}

using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Options;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests the zxid in the id of a transaction, and the read that precedes it.</summary>
public sealed class RollbackDetectionTests : RecipeTest
{
    private int _linearizableReads;

    [Theory]
    [InlineData(null)]
    [InlineData(false)]
    public async Task Id_follows_all_earlier_writes_unless_the_option_is_false(bool? option)
    {
        var options = LoopbackReplica.Options();
        var client = await ConnectAsync(option is { } chosen ? options with { DetectRollbacks = chosen } : options);
        var (other, ids) = (await ConnectAsync(), await WarmUpAsync(client));
        await other.CreateAsync("/in-the-snapshot");
        Replica.OnFrames = CountLinearizableReads;

        await using var transaction = Begin(client).Enlist(new Participant("orders", []));
        var id = await transaction.Enlisted!.GetIdAsync();
        await transaction.CommitOrThrowAsync();

        Assert.Equal(option is null ? other.LastZxid + 1 : null, ids.FindZxid(id)?.Value);
        Assert.Equal(option is null ? 1 : 0, _linearizableReads);
    }

    [Fact]
    public async Task Id_of_a_branch_follows_the_record_of_its_caller_without_a_read()
    {
        var (caller, service) = (await ConnectAsync(), await ConnectAsync());
        var ids = await WarmUpAsync(service);
        await using var transaction = Begin(caller);

        var vote = await transaction.CallServiceAsync(async token =>
        {
            Replica.OnFrames = CountLinearizableReads;
            var branch = await service.Transactions.JoinAsync(
                token, (own, _) => Task.FromResult(own.Enlist(new Participant("stock", []))));
            Replica.OnFrames = null;
            return (branch.Vote, (string?)branch.Vote);
        });
        await transaction.CommitOrThrowAsync();

        Assert.Equal((transaction.Enlisted!.Record.Created.Next(), 0), (ids.FindZxid(vote[..36]), _linearizableReads));
    }

    [Theory]
    [InlineData(null, true)]
    [InlineData("false", false)]
    public void Host_detects_rollbacks_unless_its_settings_disable_that(string? value, bool expected)
    {
        var builder = Host.CreateEmptyApplicationBuilder(null);
        (builder.Configuration["GrainKeeper:Servers"], builder.Configuration["GrainKeeper:DetectRollbacks"]) =
            ("one:1", value);
        builder.AddGrainKeeperTransactions((_, _) => { });
        using var host = builder.Build();

        var settings = host.Services.GetRequiredService<IOptions<GrainKeeperClientSettings>>().Value;

        Assert.Equal(expected, settings.ToOptions().DetectRollbacks);
    }

    private static TransactionBuilder Begin(GrainKeeperClient client) =>
        new((TransactionClient)client.Transactions, new(), new("root:7:1", [], 0, []));

    /// <summary>Creates the session's first record, before which it always reads their parent.</summary>
    private static async Task<EnlistedTransactionIds> WarmUpAsync(GrainKeeperClient client)
    {
        await client.EnlistedTransactions.CreateAsync(new());
        return (await client.EnlistedTransactions.ReadIdsAsync(default))!.Value;
    }

    private bool CountLinearizableReads(byte[] batch)
    {
        for (ReadOnlyMemory<byte> rest = batch; FrameWriter.TryRead(ref rest, out var frame);)
        {
            // Other tests of the process may make any read of data linearizable.
            var reader = new JuteReader(frame.Span);
            if (RequestHeader.Read(ref reader) is { IsLinearizable: true, Type: OpCode.Exists })
            {
                Interlocked.Increment(ref _linearizableReads);
            }
        }

        return true;
    }
}

using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Console.Commands;
using GrainKeeper.Testing;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A record changes while <c>gk tx resolve</c> waits for its confirmation.</summary>
public sealed class ResolveRaceTests(GrainKeeperTestServer server) : IClassFixture<GrainKeeperTestServer>
{
    [Fact]
    public async Task Decision_does_not_overwrite_that_of_another_operator()
    {
        await using var client = await server.ConnectAsync();
        var store = new RecordStore(client);
        var id = await store.CreateAsync(
            new() { Decision = EnlistedTransactionRecord.Lost, Databases = [new("items", "1")] });
        await store.EndAsync(id, default);
        string[] resolve = ["--server", server.ConnectString, "tx", "resolve", id];
        var first = -1;
        var terminal = new Terminal(() => Stream.Null, Stream.Null, TextWriter.Null, Interactive: false)
        {
            Ask = async (_, token) =>
            {
                first = (await Gk.RunAsync([.. resolve, "abort", "--yes"], token: token)).Code;
                return "y";
            },
        };

        var second = await GkConsole.RunAsync([.. resolve, "commit"], terminal, default);

        Assert.Equal(
            (0, false, EnlistedTransactionState.Aborted),
            (first, second == 0, (await store.ReadAsync(id, default))?.State));
    }
}

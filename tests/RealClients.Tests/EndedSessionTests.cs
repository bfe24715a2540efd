using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;

namespace GrainKeeper.RealClients.Tests;

/// <summary>
/// In each round a lock has a holder and two waiters, and the administrator ends the session of the first waiter. The
/// holder releases the lock when that waiter is disconnected, or in odd rounds when it has lost its session. The first
/// waiter must then queue again, and get the lock only after the second one has released it.
/// </summary>
[Collection(EnsembleCollection.Name)]
[Trait("Tier", "Full")]
public sealed class EndedSessionTests(Ensemble ensemble, CuratorPrograms programs)
{
    private const int Rounds = 100;
    private const int Width = 34;
    private static readonly TimeSpan Timeout = TimeSpan.FromMinutes(2);

    [Theory]
    [InlineData("kazoo")]
    [InlineData("Curator")]
    public async Task Lock_of_a_ZooKeeper_client_never_has_two_holders(string library)
    {
        string[] arguments = [ensemble.Servers.Hosts, $"{Rounds}", $"{Width}"];
        using var program = library == "Curator"
            ? programs.Start("Ended", arguments)
            : ChildProcess.Start("/usr/bin/python3", [Ensemble.FileOf("kazoo", "ended.py"), .. arguments]);
        var endings = new List<Task>();
        for (var next = 0; endings.Count < Rounds;)
        {
            (var line, next) =
                await program.WaitForLineAsync(l => l.StartsWith("END ", StringComparison.Ordinal), Timeout, next);
            endings.Add(EndAsync(line["END ".Length..]));
        }

        await Task.WhenAll(endings);
        Assert.True(await program.WaitForExitAsync(Timeout) == 0, program.Tail);
        Assert.Equal(Rounds, program.Lines.Count(line => line == "one holder"));
    }

    [Fact]
    public async Task Lock_of_the_NET_client_never_has_two_holders()
    {
        await using var steady = await ConnectAsync(seconds: 40);
        var options = new ParallelOptions { MaxDegreeOfParallelism = Width };
        await Parallel.ForAsync(0, Rounds, options, async (round, _) => await PlayAsync(steady, round));
    }

    private static async Task<Holding> AcquireAsync(GrainKeeperClient client, string path)
    {
        try
        {
            return await new DistributedLock(client, path).AcquireAsync().WaitAsync(Timeout);
        }
        catch (SessionExpiredException)
        {
            return await new DistributedLock(client, path).AcquireAsync().WaitAsync(Timeout);
        }
    }

    private async Task PlayAsync(GrainKeeperClient steady, int round)
    {
        var path = $"/ended/{round}";
        await using var victim = await ConnectAsync(seconds: 6);
        var holder = await AcquireAsync(steady, path);
        var first = AcquireAsync(victim, path);
        await Eventually.Is(() => HasEntriesAsync(2), "the first waiter");
        var second = AcquireAsync(steady, path);
        await Eventually.Is(() => HasEntriesAsync(3), "the second waiter");
        var session = victim.SessionId;
        var ending = EndAsync($"0x{session:x}");
        await Eventually.Is(
            () => victim.SessionId != session || (round % 2 == 0 && victim.State != ClientState.Connected), "the end");
        await holder.DisposeAsync();
        await using (await second)
        {
            await Eventually.Is(async () => first.IsCompleted || await HasEntriesAsync(2), "the new entry");
            Assert.False(first.IsCompleted, $"round {round}: two holders, or {first.Exception}");
        }

        await (await first).DisposeAsync();
        await ending;

        async Task<bool> HasEntriesAsync(int count) => (await steady.ExistsAsync(path))?.NumChildren == count;
    }

    private Task<GrainKeeperClient> ConnectAsync(int seconds) =>
        GrainKeeperClient.ConnectAsync(new GrainKeeperClientOptions
        {
            Servers = ConnectString.Parse(ensemble.Servers.Gateways),
            SessionTimeout = TimeSpan.FromSeconds(seconds),
            RenewSession = true,
        });

    private async Task EndAsync(string session)
    {
        var (code, _, error) = await Gk.RunAsync(
            ["--server", ensemble.Servers.Gateways, "--auth", Ensemble.Super, "sessions", "end", session, "--yes"]);
        Assert.True(code == 0, error);
    }
}

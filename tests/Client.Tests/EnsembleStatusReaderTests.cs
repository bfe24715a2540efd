using GrainKeeper.Client.Administration;
using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Status;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.Servers;
using GrainKeeper.Contracts.Servers;

namespace GrainKeeper.Client.Tests;

/// <summary>Tests the trees of a report through server 1, whose root has stopped.</summary>
public sealed class EnsembleStatusReaderTests
{
    [Theory]
    [InlineData(ServerPhase.Broadcast, true, "root a b", "root a b")]
    [InlineData(ServerPhase.Broadcast, false, "root a b", "root")]
    [InlineData(ServerPhase.Election, true, "root a b deleted", "root a b deleted")]
    public async Task Report_has_the_trees_that_other_servers_know(
        ServerPhase ofSecond, bool allTrees, string listed, string asked)
    {
        await using var link = new Link(ofSecond);
        var options = new GrainKeeperClientOptions { Servers = ConnectString.Parse("server:1") };

        var report = await EnsembleStatusReader.AskAllAsync(link, options, allTrees, CancellationToken.None);

        Assert.Equal(listed.Split(' '), report.Trees);
        Assert.Equal(
            asked.Split(' ').SelectMany(tree => new[] { (tree, 1), (tree, 2), (tree, 3) }),
            report.Servers.Select(s => (s.Status!.Tree, s.Status.Server)));
    }

    private sealed class Link(ServerPhase ofSecond) : IServerRpcClient
    {
        private static readonly string[][] Trees = [["b", "root"], ["a", "b", "root"], ["deleted", "root"]];

        public ServerInfo Info { get; } = new(1, [new(1, false), new(2, false), new(3, false)], Trees[0], "test");

        public bool IsLost => false;

        public Task<ServerStatus> GetStatusAsync(
            int server, string tree, TimeSpan deadline, CancellationToken cancellationToken) => Task.FromResult(
            new ServerStatus
            {
                Tree = tree,
                Server = server,
                Phase = server == 2 ? ofSecond : ServerPhase.Election,
                Trees = Trees[server - 1],
            });

        public Task<T> CallCoordinatorAsync<T>(
            int server,
            string tree,
            Func<ITransactionCoordinator, Task<T>> call,
            TimeSpan deadline,
            CancellationToken cancellationToken) => throw new NotSupportedException("not used by these tests");

        public Task<T> CallMonitorAsync<T>(
            int server,
            Func<ITransactionMonitor, Task<T>> call,
            TimeSpan deadline,
            CancellationToken cancellationToken) => throw new NotSupportedException("not used by these tests");

        public Task<T> CallAdministrationAsync<T>(
            int server,
            string tree,
            Func<ITreeAdministration, Task<T>> call,
            TimeSpan deadline,
            CancellationToken cancellationToken) => throw new NotSupportedException("not used by these tests");

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;
    }
}

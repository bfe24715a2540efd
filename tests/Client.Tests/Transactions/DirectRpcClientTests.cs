using System.Collections.Concurrent;
using GrainKeeper.Client.Administration;
using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.Servers;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Servers;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The client is connected to server 1, and server 3 leads. Each answer names its connection.</summary>
public sealed class DirectRpcClientTests : IAsyncLifetime, IAsyncDisposable
{
    private readonly AdvanceableTimeProvider _time = new();
    private readonly ConcurrentQueue<Link> _opened = new();
    private readonly DirectRpcClient _client;

    public DirectRpcClientTests()
    {
        _time.Stop();
        var others = ConnectString.Parse("down:1,follower:2,stranger:3,leader:3").Servers;
        _client = new DirectRpcClient(new Link("first", 1), others, OpenAsync, _time);
    }

    public Task InitializeAsync() => Task.CompletedTask;

    Task IAsyncLifetime.DisposeAsync() => DisposeAsync().AsTask();

    public async ValueTask DisposeAsync()
    {
        await _client.DisposeAsync();
        Assert.True(_client.IsLost && _opened.All(link => link.IsLost));
    }

    [Fact]
    public async Task Busy_client_calls_the_leader_of_its_own_ensemble_directly()
    {
        await BecomeDirectAsync();
        Assert.Equal(
            [("follower", true), ("stranger", true), ("leader", false)], _opened.Select(l => (l.Name, l.IsLost)));
        Assert.Equal(("first", "first"), (await CallAsync(1), await CallAsync(2)));
    }

    [Fact]
    public async Task Client_with_few_calls_keeps_one_connection()
    {
        for (var i = 0; i < 3 * DirectRpcClient.MinCalls; i++)
        {
            Assert.Equal("first", await CallAsync(3));
            _time.Advance(DirectRpcClient.Period / (DirectRpcClient.MinCalls / 2));
        }

        Assert.Empty(_opened);
    }

    [Fact]
    public async Task Connection_without_answers_is_closed_and_a_busy_client_opens_another()
    {
        var direct = await BecomeDirectAsync();
        await Eventually.Is(
            () =>
            {
                _time.Advance(DirectRpcClient.Period);
                return direct.IsLost;
            },
            "the end of the connection");
        Assert.Equal("first", await CallAsync(3));
        Assert.NotSame(direct, await BecomeDirectAsync());
    }

    [Fact]
    public async Task Server_that_does_not_lead_receives_no_further_direct_call()
    {
        (await BecomeDirectAsync()).Status = TransactionStatus.NotLeader;
        Assert.Equal(("leader", "first"), (await CallAsync(3), await CallAsync(3)));
    }

    private async Task<Link> BecomeDirectAsync()
    {
        await Eventually.Is(
            async () =>
            {
                var calls = Enumerable.Range(0, DirectRpcClient.MinCalls).Select(_ => CallAsync(3));
                return (await Task.WhenAll(calls))[^1] == "leader";
            },
            "a direct call");
        return _opened.Last();
    }

    private async Task<string> CallAsync(int server) => (await _client.CallCoordinatorAsync(
        server, "root", grain => grain.AllocateTransactionId(), IServerRpcClient.Deadline, default)).Reason;

    private Task<IServerRpcClient> OpenAsync(ServerEndpoint endpoint, CancellationToken token)
    {
        if (endpoint.Host == "down")
        {
            throw new ServerConnectionException("the server is down");
        }

        var link = new Link(endpoint.Host, endpoint.Port);
        _opened.Enqueue(link);
        return Task.FromResult<IServerRpcClient>(link);
    }

    private sealed class Link(string name, int id) : IServerRpcClient
    {
        public string Name => name;

        public TransactionStatus Status { get; set; } = TransactionStatus.Allotted;

        public ServerInfo Info { get; } =
            new(id, [new ServerDescription(3, false, name == "stranger" ? "other" : "own")], ["root"], "test");

        public bool IsLost { get; private set; }

        public Task<T> CallCoordinatorAsync<T>(
            int server,
            string tree,
            Func<ITransactionCoordinator, Task<T>> call,
            TimeSpan deadline,
            CancellationToken cancellationToken) => call(new FakeTransactionCoordinator
            {
                Allocate = () => Task.FromResult(TransactionAnswer.Of(Status, reason: name)),
            });

        public Task<ServerStatus> GetStatusAsync(
            int server, string tree, TimeSpan deadline, CancellationToken cancellationToken) =>
            throw new NotSupportedException("not used by these tests");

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

        public ValueTask DisposeAsync()
        {
            IsLost = true;
            return ValueTask.CompletedTask;
        }
    }
}

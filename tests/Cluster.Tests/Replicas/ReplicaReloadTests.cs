using System.Collections.Concurrent;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Cluster.Tests.Transactions;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Replica;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Cluster.Tests.Replicas;

/// <summary>
/// Tests a replica that loads its data from disk again. The replica uses the services of a running server, but has its
/// own directory. The test class takes the place of the replica's election.
/// </summary>
[Collection(nameof(SingleServerCollection))]
public sealed class ReplicaReloadTests : IAsyncLifetime, IDisposable, IReplicaElection
{
    private const string StartLooking = nameof(ElectionInput.StartLooking);
    private const string Withdraw = nameof(ElectionInput.Withdraw);
    private readonly TemporaryDirectory _directory = new();
    private readonly ConcurrentQueue<string> _electionInputs = new();
    private readonly ConcurrentQueue<string> _fatalErrors = new();
    private readonly TreeContext _context;
    private readonly ReplicaEventLoop _loop;
    private Action? _beforeClosing;

    public ReplicaReloadTests(SingleServerBank fixture)
    {
        var root = fixture.Server.Services.GetRequiredService<TreeHosts>().Find(TreeName.Root)!.Context;
        var options = root.Options with { DataDirectory = _directory.Path };
        _context = new TreeContext(
            "shop", new Zxid(1), options, root.Ensemble, new TreeUsage(), root.Memory, root.Liveness, root.Silos, root.Grains, null, new FatalErrorRecorder(_fatalErrors), NullLoggerFactory.Instance)
        {
            Capacity = root.Capacity,
            Trace = root.Trace,
            Clock = root.Clock,
            IsNew = true,
        };
        _loop = new ReplicaEventLoop(_context, this, _ => { }, null, NullLogger.Instance);
    }

    public Task InitializeAsync()
    {
        _loop.Start();
        return Eventually.Is(() => _loop.IsServing, () => string.Join('\n', _fatalErrors));
    }

    public async Task DisposeAsync() => await _loop.DisposeAsync();

    public void Dispose() => _directory.Dispose();

    [Fact]
    public async Task Replica_leaves_the_election_until_it_is_loaded_again()
    {
        await ReloadAsync();

        Assert.Equal([StartLooking, Withdraw, StartLooking], _electionInputs);
        Assert.Empty(_fatalErrors);
    }

    [Fact]
    public async Task Failure_of_the_last_write_before_a_reload_ends_the_server()
    {
        var storage = _loop.Loaded!.Storage;
        var obstacle = Directory.CreateDirectory(Path.Combine(_context.Directory, "acceptedEpoch.tmp"));

        // The loop handles no event between this write and the reload. The write fails, because a directory has the name of its temporary file.
        _beforeClosing = () =>
        {
            storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(9), long.MaxValue), wakesWriter: false);
            storage.WriteOnCallingThread();
            obstacle.Delete();
        };

        await ReloadAsync();

        Assert.Equal([StartLooking, Withdraw], _electionInputs);
        Assert.Matches(@"^server 1 cannot continue with tree shop: [^\n]*acceptedEpoch\.tmp", Assert.Single(_fatalErrors));
        Assert.False(_loop.IsServing);
    }

    void IReplicaElection.Post(ElectionInput input, long ticket)
    {
        if (input is ElectionInput.Withdraw)
        {
            _beforeClosing?.Invoke();
        }

        if (input is ElectionInput.Withdraw or ElectionInput.StartLooking)
        {
            _electionInputs.Enqueue(input.GetType().Name);
        }
    }

    /// <summary>Elects the server in a configuration that its log lacks, which causes a reload. Waits until the replica looks for a leader again, or has failed.</summary>
    private Task ReloadAsync()
    {
        _loop.Post(new ReplicaInput.Zab(new ZabInput.ConfigurationCommitted(Zxid.Of(new Epoch(9), 1))));
        _loop.Post(new ReplicaInput.Zab(new ZabInput.Elected(_context.Self)));
        return Eventually.Is(() => _electionInputs.Count(i => i == StartLooking) > 1 || !_fatalErrors.IsEmpty, () => string.Join(", ", _electionInputs));
    }
}

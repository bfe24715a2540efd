using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// The grains of the branches in <see cref="PairServices"/>. They read the records of their branches, and admit later
/// transactions. They run beyond the line between the ensembles.
/// </summary>
/// <param name="world">The simulation.</param>
/// <param name="silo">The process of their silo.</param>
/// <param name="random">Random numbers.</param>
internal sealed class BranchGrains(PairSimulation world, ProgramProcess silo, SimRandom random)
{
    private const string Service = "grains of services";

    private readonly Dictionary<string, Calls> _branches = new(StringComparer.Ordinal);
    private readonly OutcomeInquiry _inquiry = new(silo.Client, Service);

    /// <summary>The records of the branches whose grains are prepared.</summary>
    public IEnumerable<string> Prepared => _branches.Where(b => b.Value.Grain.IsPrepared).Select(b => b.Key);

    /// <summary>The records of the branches for which a later transaction waits.</summary>
    public IEnumerable<string> Awaited =>
        _branches.Where(b => b.Value.Grain is { IsPredecessor: true, HasAdmitted: false }).Select(b => b.Key);

    /// <summary>Returns these grains as a database of the worker.</summary>
    public InquiringDatabase AsDatabase() => new(Service, (xid, _) => world.Line.IsPartitioned
        ? throw new IOException("the grain is unreachable")
        : Task.FromResult(_branches[xid].Grain.Commit()));

    /// <summary>Lets a branch use a new grain.</summary>
    /// <param name="branch">The branch, which has a record.</param>
    /// <param name="reach">Precedes each call of the grain. It may fail, or kill the service.</param>
    /// <param name="finish">Receives the outcome of a writer: true for a commit.</param>
    public async Task<(string Record, ModelGrain Grain)> EnlistAsync(
        TransactionBuilder branch, Func<CancellationToken, Task> reach, Action<bool> finish)
    {
        var record = await branch.Enlisted!.GetReferenceAsync(CancellationToken.None);
        var access = random.Pick([GrainAccess.Update, GrainAccess.Update, GrainAccess.ExclusiveRead, GrainAccess.Read]);
        var grain = new ModelGrain(record, access, random, finish);
        branch.Enlist(_branches[record.Id] = new Calls(grain, record.Id, branch.Caller!.Transaction, reach));
        return (record.Id, grain);
    }

    /// <summary>Lets the prepared grains ask for their outcomes.</summary>
    public async Task AskAsync()
    {
        foreach (var record in Prepared.Where(_ => !world.Line.IsPartitioned).ToList())
        {
            await _branches[record].Grain.AskAsync(_inquiry, world.Loop.Now / EventLoop.Millisecond);
        }
    }

    /// <summary>Lets a branch of another transaction try to update each grain.</summary>
    public Task FollowAsync() => Task.WhenAll(Awaited.ToList().Select(async record =>
    {
        var earlier = _branches[record];
        var next = _branches.Values.LastOrDefault(b => b.Order != earlier.Order)?.Record;
        earlier.Grain.HasAdmitted = await earlier.Grain.AdmitsNextAsync(_inquiry, isExclusive: true)
            || (next is not null && earlier.Grain.Access != GrainAccess.Update
                && await _inquiry.IsOpenSiblingAsync(record, next, CancellationToken.None));
    }));

    private sealed record Calls(ModelGrain Grain, string Record, string Order, Func<CancellationToken, Task> Reach)
        : IOrderingResource
    {
        public string Name => Service;

        public string DatabaseId => Service;

        public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
        {
            await Reach(cancellationToken);
            return Grain.Prepare() ? Record : throw new IOException("the grain could not write its storage");
        }

        public Task CommitAsync(string branch, CancellationToken cancellationToken) =>
            CommitAsync(branch, isApplied: false, cancellationToken);

        public async Task CommitAsync(string branch, bool isApplied, CancellationToken cancellationToken)
        {
            await Reach(cancellationToken);
            _ = Grain.Commit(isApplied) is { } contradiction ? throw new IOException(contradiction) : 0;
        }

        public async Task RollbackAsync(string? branch, CancellationToken cancellationToken)
        {
            await Reach(cancellationToken);
            Grain.Abort();
        }
    }
}

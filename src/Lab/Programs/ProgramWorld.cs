using GrainKeeper.Lab.Traces;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Lab.Programs;

/// <summary>
/// The surroundings of the commit that programs run: a tree, databases, programs, a worker and an operator. They are
/// models, but all their decisions come from the shipped cores. The laboratory and the small worlds both run it.
/// </summary>
internal sealed class ProgramWorld
{
    public const string TreeName = "tree";
    public const string WorkerName = "worker";

    private Pending<bool> _nextChange = new();

    /// <param name="environment">Carries the messages, and causes the faults.</param>
    /// <param name="programs">The names of the programs. Each can also be called as a service.</param>
    /// <param name="databases">The names of the databases.</param>
    /// <param name="grains">The name of a cluster of enlisted grains, or null.</param>
    /// <param name="last">The names of a last database and of its copies, which precede the others.</param>
    public ProgramWorld(
        IProgramEnvironment environment,
        IEnumerable<string> programs,
        IEnumerable<string> databases,
        string? grains,
        IEnumerable<string>? last = null)
    {
        Environment = environment;
        Checker = new ProgramChecker(this);
        Tree = new ModelTree(this);
        Worker = new ModelWorker(this);
        Programs = [.. programs.Select(name => new ModelProgram(this, name))];
        LastDatabases = [.. last?.Select(name => new ModelLastDatabase(this, name)) ?? []];
        Databases = [
            .. LastDatabases,
            .. databases.Select(name => new ModelDatabase(this, name)),
            .. grains is null ? [] : new[] { new ModelGrains(this, grains) }];
    }

    public IProgramEnvironment Environment { get; }

    public EventLoop Loop => Environment.Loop;

    public ProgramChecker Checker { get; }

    public ModelTree Tree { get; }

    public ModelWorker Worker { get; }

    public IReadOnlyList<ModelProgram> Programs { get; }

    public IReadOnlyList<ModelDatabase> Databases { get; }

    public IReadOnlyList<ModelLastDatabase> LastDatabases { get; }

    public IEnumerable<ModelProcess> Processes => [.. Programs, Tree, .. Databases, Worker];

    /// <summary>All transactions and branches that have begun.</summary>
    public List<ModelTransaction> Transactions { get; } = [];

    /// <summary>Whether a record exists, or a database holds locks or markers.</summary>
    public bool IsBusy => Tree.Records.Count > 0 || Databases.Any(d => d.Parts.Exists(p => p.HoldsLocks))
        || LastDatabases.Any(d => d.Markers.Any());

    /// <summary>Completes when the tree or a database next changes. Until then, polling is useless.</summary>
    public Pending<bool> NextChange => _nextChange;

    public ModelTransaction this[string id] => Transactions.Find(t => t.Id == id)!;

    public void Start()
    {
        foreach (var process in Processes)
        {
            process.Start();
        }
    }

    public void NoteChange()
    {
        var waiting = _nextChange;
        _nextChange = new();
        waiting.Complete(true);
    }
}

/// <summary>What the laboratory or a small world provides for a <see cref="ProgramWorld"/>.</summary>
internal interface IProgramEnvironment
{
    EventLoop Loop { get; }

    /// <summary>The time after which a request no longer arrives, in microseconds.</summary>
    long MaxTransit { get; }

    /// <summary>Delivers a message, now or later, or loses it.</summary>
    void Send(ModelMessage message, Action deliver);

    /// <summary>Called before and after a process sends a request or a vote. It may crash or suspend it.</summary>
    void Step(ModelMessage message, bool isBefore);

    /// <summary>Whether a database refuses to prepare, or a last one ends its transaction.</summary>
    bool Refuses(ModelDatabase database);

    /// <summary>Whether a call to an open branch differs from the normal one.</summary>
    bool Has(CallFault fault, ModelProcess process) => false;

    void Note(ModelProcess process, NoteKind kind, string text);

    void ShowState(ModelProcess process, string state, string detail, StateMood mood);

    /// <summary>Reports that the run has violated a property.</summary>
    void Violate(string property, string message);
}

/// <summary>A message between two processes of a <see cref="ProgramWorld"/>.</summary>
/// <param name="From">The sender.</param>
/// <param name="To">The receiver.</param>
/// <param name="Label">Its text in a trace.</param>
/// <param name="IsAnswer">Whether it answers a request.</param>
/// <param name="IsRead">Whether that request changes nothing.</param>
internal sealed record ModelMessage(ModelProcess From, ModelProcess To, string Label, bool IsAnswer, bool IsRead)
{
    /// <summary>Whether a proxy or a hedging client may deliver it twice.</summary>
    public bool IsRepeatable { get; init; }
}

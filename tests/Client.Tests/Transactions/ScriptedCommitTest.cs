using System.Collections.Concurrent;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.Logging.Testing;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The base class of tests that run one <see cref="ProgramCommitHost"/> over scripted participants.</summary>
public abstract class ScriptedCommitTest : RecipeTest
{
    internal const string Ticket = "root:7:1";
    internal static readonly TransactionOutcome Committed = new TransactionOutcome.Committed(Ticket);

    internal ConcurrentQueue<string> Calls { get; } = [];

    internal FakeLogger Logger { get; } = new();

    internal GrainKeeperClient Client { get; private set; } = null!;

    internal ProgramCommitHost Commit { get; private set; } = null!;

    internal Holding Held { get; private set; } = null!;

    internal static Task Fail(CancellationToken token) => Task.FromException(new IOException("it is down"));

    internal async Task<ProgramCommitHost> BeginAsync(
        bool requiresLock = false, bool waits = false, string? ticket = Ticket, int timeout = 60_000)
    {
        Client = await ConnectAsync(LoopbackReplica.Options() with { Logger = Logger });
        var required = new RequiredHoldings();
        if (requiresLock)
        {
            required.Add(Held = await Client.GetLock("/lock").AcquireAsync());
        }

        return Commit = new ProgramCommitHost(Client, ticket, TimeSpan.FromMilliseconds(timeout))
        {
            Required = required, WaitsForParticipants = waits,
        };
    }

    internal Participant Enlist(string name) => Enlist(new Participant(name, Calls));

    internal T Enlist<T>(T participant)
        where T : Participant
    {
        Commit.Enlist(participant);
        return participant;
    }

    internal Task<TransactionOutcome> CommitAsync(CancellationToken token = default) =>
        SoonAsync(Commit.CommitAsync(new MultiDecider([]), token));

    /// <summary>Describes the state of the record, its unfinished databases and the barriers.</summary>
    internal async Task<string> ReadTreeAsync()
    {
        var record = await Client.EnlistedTransactions.ReadAsync(await Commit.GetIdAsync(), default);
        var queue = Held is null ? [] : await ListQueueAsync();
        return string.Join(' ', [
            record is null ? "missing" : $"{record.State}",
            .. record?.Unfinished.Select(d => d.Id) ?? [],
            .. queue.Where(name => name.StartsWith("_tx_", StringComparison.Ordinal)).Select(_ => "barrier")]);
    }

    internal async Task TreeBecomesAsync(string expected)
    {
        var found = "";
        await Eventually.Is(async () => (found = await ReadTreeAsync()) == expected, () => $"{expected}, not {found}");
    }

    internal string[] Logged(string part) => [.. Logger.Collector.GetSnapshot()
        .Select(r => r.Message).Where(m => m.Contains(part, StringComparison.Ordinal))];

    private async Task<IReadOnlyList<string>> ListQueueAsync()
    {
        try
        {
            return (await Client.GetChildrenAsync("/lock")).Names;
        }
        catch (NoNodeException)
        {
            // The servers remove an empty container.
            return [];
        }
    }
}

/// <summary>A database connection that records its calls, and then runs a script.</summary>
internal class Participant(string name, ConcurrentQueue<string> calls) : ITransactionResource
{
    public string Name { get; } = name;

    public string DatabaseId { get; set; } = name;

    public string? Server { get; init; }

    public Func<CancellationToken, Task> Preparing { get; set; } = _ => Task.CompletedTask;

    public Func<CancellationToken, Task> Committing { get; set; } = _ => Task.CompletedTask;

    public Func<CancellationToken, Task> RollingBack { get; set; } = _ => Task.CompletedTask;

    public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
    {
        await RunAsync("prepare", branch, Preparing, cancellationToken);
        return "xid of " + Name;
    }

    public Task CommitAsync(string branch, CancellationToken cancellationToken) =>
        RunAsync("commit", branch, Committing, cancellationToken);

    public Task RollbackAsync(string? branch, CancellationToken cancellationToken) =>
        RunAsync("roll back", branch, RollingBack, cancellationToken);

    protected Task RunAsync(string call, string? branch, Func<CancellationToken, Task> script, CancellationToken token)
    {
        calls.Enqueue($"{call} {Name}{branch?[36..]}");
        return script(token);
    }
}

internal sealed class OrderingParticipant(string name, ConcurrentQueue<string> calls)
    : Participant(name, calls), IOrderingResource
{
    public Task CommitAsync(string branch, bool isApplied, CancellationToken cancellationToken) =>
        RunAsync(isApplied ? "commit last" : "commit early", branch, Committing, cancellationToken);
}

internal sealed class PooledParticipant(string name, ConcurrentQueue<string> calls)
    : Participant(name, calls), IDatabaseResource
{
    public bool HoldsPlace { get; set; } = true;

    public bool MayHaveCommitted => false;

    public Task<bool> HasClaimAsync(string lockId, CancellationToken token) => Task.FromResult(false);

    public Task YieldAsync() => RunAsync("yield", null, _ => Task.CompletedTask, default);
}

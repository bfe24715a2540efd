using System.CommandLine;
using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Console.History;
using GrainKeeper.Console.Transfer;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Console.Commands.Tx;

/// <summary>Reads transactions over programs' own database connections. Their records are nodes of the selected tree, below the chroot. Presents them like those of the servers.</summary>
internal static class EnlistedTransactionReader
{
    /// <summary>The server id shown for parties that run in programs and databases.</summary>
    internal const int NoServer = -1;

    private const int MaxNameLength = 255;

    // The servers have just answered, so opening a session takes only milliseconds unless the tree has no leader.
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(5);

    // Expires before _timeout, so that the user sees the client's error, which states why each server failed.
    private static readonly TimeSpan _connectTimeout = TimeSpan.FromSeconds(4);

    /// <summary>Lists the transactions. Finished transactions remain recorded for some time, and under load they outnumber the unfinished ones.</summary>
    /// <returns>The transactions, and whether there are more than the limit.</returns>
    internal static async Task<(IReadOnlyList<TransactionInfo> Transactions, bool IsCut)> ListAsync(
        GrainKeeperClient client, int limit, bool includesFinished, CancellationToken token, RecordLocation? at = null)
    {
        var found = await new RecordStore(client).ListAsync(cancellationToken: token).Where(t => includesFinished || !t.IsFinished).Take(limit + 1).ToListAsync(token);
        return (TransactionInfo.Of(found.Take(limit).SelectMany(t => PartiesOf(t, at))), found.Count > limit);
    }

    /// <summary>Lists the transactions of the command's own chroot and of the <see cref="RecordLocations"/>.</summary>
    /// <returns>The transactions, whether there are more than the limit, and whether no read has failed.</returns>
    internal static async Task<(List<TransactionInfo> Transactions, bool IsCut, bool IsRead)> ListAllAsync(
        CommandContext context, ParseResult parsed, int limit, bool includesFinished, CancellationToken token)
    {
        var (all, isCut, isConnected) = (new List<TransactionInfo>(), false, false);
        var isRead = await ReadAsync(null);
        var others = isConnected ? await RecordLocations.FindOthersAsync(context, parsed, token) : [];
        foreach (var tree in others.GroupBy(location => location.Tree))
        {
            // After a failure, each further chroot of the tree would probably wait as long.
            foreach (var location in tree.TakeWhile(_ => !isCut))
            {
                if (!await ReadAsync(location))
                {
                    isRead = false;
                    break;
                }
            }
        }

        return (all, isCut, isRead);

        Task<bool> ReadAsync(RecordLocation? at) => TryAsync(
            context,
            parsed,
            async (client, limited) =>
            {
                (var found, isCut) = await ListAsync(client, limit - all.Count, includesFinished, limited, at);
                all.AddRange(found);
                isConnected = true;
            },
            token,
            at);
    }

    /// <summary>Runs a query with a session. Writes a message if it fails: the rest of the result does not depend on it.</summary>
    /// <returns>True on success. Also true if the servers require credentials and the caller has none, because such a caller may not need this query.</returns>
    internal static async Task<bool> TryAsync(
        CommandContext context,
        ParseResult parsed,
        Func<GrainKeeperClient, CancellationToken, Task> query,
        CancellationToken token,
        RecordLocation? at = null)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(_timeout);
        string reason;
        var isRefused = false;
        try
        {
            await context.WithClientAsync(
                parsed,
                async client =>
                {
                    await query(client, limit.Token);
                    return ExitCode.Ok;
                },
                limit.Token,
                at is not null ? options => at.ApplyTo(LimitConnectTimeout(options))
                : context.Shell is null ? LimitConnectTimeout : null);
            return true;
        }
        catch (GrainKeeperException e)
        {
            (reason, isRefused) = (e.Message, e is AuthFailedException && context.Credentials(parsed).Count == 0);
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            reason = $"no answer within {_timeout.TotalSeconds:0} s";
        }

        await context.Terminal.Error.WriteLineAsync(
            "gk: transactions over programs' own database connections cannot be read from "
            + $"{(at ?? new(context.Tree(parsed), string.Empty)).Describe()}: {reason}");
        return isRefused;
    }

    /// <summary>Finds a transaction and its history, even after its record was removed.</summary>
    /// <param name="terminal">Shows the progress.</param>
    /// <param name="client">The session.</param>
    /// <param name="id">The name of its record; null to search for it.</param>
    /// <param name="transaction">The id that its program received.</param>
    /// <param name="isInHistory">Whether to search the log if no record exists. This can take long.</param>
    /// <param name="token">Cancels the search.</param>
    /// <returns>Null if it is unknown.</returns>
    internal static async Task<EnlistedTransactionHistory?> FindAsync(Terminal terminal, GrainKeeperClient client, string? id, string? transaction, bool isInHistory, CancellationToken token)
    {
        var store = new RecordStore(client);
        var current = id is null ? await store.ListAsync(cancellationToken: token).FirstOrDefaultAsync(t => t.Record.Transaction == transaction, token) : await store.ReadAsync(id, token);
        id ??= current?.Id;
        if (id is null && (!isInHistory || await client.ExistsAsync(RecordStore.Root, cancellationToken: token) is null))
        {
            return null;
        }

        var history = new EnlistedTransactionHistory(id, transaction, current);
        try
        {
            await ConsoleProgressBar.ShowAsync(terminal, $"history of {id ?? transaction}", async progress =>
            {
                await foreach (var change in new HistoryPageReader(client, id is null ? RecordStore.Root : RecordStore.PathOf(id), recursive: true).ReadAsync(progress.Report, token))
                {
                    history.Add(change);
                }

                return 0;
            });
            history.Complete();
            history.IsComplete = true;
        }
        catch (Exception e) when (e is UnimplementedException or IOException)
        {
            await terminal.Error.WriteLineAsync($"gk: the history of {id ?? transaction} is incomplete: {e.Message}");
        }

        if (id is null && history is { Id: { } name, Caller: null, HasCreation: false })
        {
            // A record that was created ahead got the id later. Its branches may have begun before that.
            return await FindAsync(terminal, client, name, null, isInHistory, token);
        }

        if (transaction is not null && Guid.TryParseExact(history.Caller, "D", out _))
        {
            // Branches have the id of their caller's transaction, and may outlast its record.
            return await FindAsync(terminal, client, history.Caller, null, isInHistory, token)
                ?? new(history.Caller, null, null);
        }

        return history.Id is null || (current is null && history.Lines.Count == 0) ? null : history;
    }

    /// <summary>Returns a name that a program has written, on one line and without control characters.</summary>
    internal static string Plain(string name) => string.Concat(name.Take(MaxNameLength).Select(c => char.IsControl(c) ? ' ' : c));

    internal static string NameOf(EnlistedTransactionRecord record) => record.Program.Length == 0
        ? "(unknown program)"
        : string.Create(
            CultureInfo.InvariantCulture, $"{Plain(record.Program)} on {Plain(record.Host)}, process {record.Process}");

    private static GrainKeeperClientOptions LimitConnectTimeout(GrainKeeperClientOptions options) =>
        options.ConnectTimeout > _connectTimeout ? options with { ConnectTimeout = _connectTimeout, AttemptTimeout = _connectTimeout } : options;

    private static IEnumerable<TransactionSummary> PartiesOf(EnlistedTransaction transaction, RecordLocation? at)
    {
        var (since, decision) = (transaction.Since.ToUnixTimeMilliseconds(), transaction.State switch
        {
            EnlistedTransactionState.Committed => (int)Decision.Commit,
            EnlistedTransactionState.Aborted => (int)Decision.Abort,
            _ => 0,
        });
        var last = transaction.Record.DecidedBy is { } deciding ? [Plain(deciding.Address)] : Array.Empty<string>();
        string[] names = [.. last, .. transaction.Record.Databases.Select(d => Plain(d.Name))];
        TransactionSummary Party(string name, string state, bool isFinished) => new(transaction.Id, NoServer, name, 0, state, false, isFinished, since, names) { Decision = decision };
        if (transaction.State == EnlistedTransactionState.Unknown)
        {
            yield return Party("record", "may not be read, or has a form that this version does not know", false);
            yield break;
        }

        var role = transaction.Record.Caller is { } caller ? $"branch of {Plain(caller)} in" : "coordinator";
        yield return Party(
            $"{role} {NameOf(transaction.Record)}{(at is null ? null : $", in {at.Describe()}")}",
            transaction.State.ToString(),
            transaction.State != EnlistedTransactionState.Open);
        foreach (var address in last)
        {
            // It prepares nothing, so it has finished as soon as the record has the outcome.
            var (state, isFinished) = (transaction.State, decision != 0);
            var progress = state == EnlistedTransactionState.Deciding ? $"{state}"
                : isFinished ? "Finished" : "Unfinished";
            yield return Party(address, progress, isFinished) with
            {
                InDoubt = state == EnlistedTransactionState.InDoubt,
            };
        }

        foreach (var database in transaction.Record.Databases)
        {
            var name = Plain(database.Name);
            yield return Party(name, database.IsFinished ? "Finished" : "Unfinished", database.IsFinished) with
            {
                InDoubt = transaction.State == EnlistedTransactionState.InDoubt && !database.IsFinished,
                Locks = database.IsFinished ? [] : [name],
                LockCount = database.IsFinished ? 0 : 1,
                Age = Math.Max(0, DateTimeOffset.UtcNow.ToUnixTimeMilliseconds() - since),
            };
        }
    }
}

/// <summary>The history of a transaction over a program's own database connections, from the changes of its record.</summary>
/// <param name="id">The name of its record; null if the record is found by the transaction's id.</param>
/// <param name="transaction">The id that its program received; null if it is found by the record's name.</param>
/// <param name="current">The present record; null if it was removed.</param>
internal sealed class EnlistedTransactionHistory(string? id, string? transaction, EnlistedTransaction? current)
{
    private readonly List<(long Zxid, TransactionLine Line)> _events = [];
    private EnlistedTransactionRecord? _last;
    private EnlistedTransactionRecord? _first;
    private NodeChange? _ownerDeleted;
    private bool _wasCommitted;
    private bool _isByHand;

    /// <summary>Whether all changes up to the present were added. Otherwise a removed record may have contained a decision.</summary>
    internal bool IsComplete { get; set; }

    /// <summary>The name of its record.</summary>
    internal string? Id { get; private set; } = id;

    /// <summary>The last known content of its record; null if the log no longer contains it.</summary>
    internal EnlistedTransactionRecord? Record => current?.Record ?? _last;

    /// <summary>Whether it can still commit.</summary>
    internal bool IsRunning => current?.State == EnlistedTransactionState.Open;

    /// <summary>Whether it is a running branch that later calls continue.</summary>
    internal bool IsOpenBranch => IsRunning && current!.Record.Continues;

    /// <summary>Whether it waits for the outcome in its last database.</summary>
    internal bool IsDeciding => current?.State == EnlistedTransactionState.Deciding;

    /// <summary>Whether an operator may decide it.</summary>
    internal bool IsUndecided => IsDeciding || current?.State == EnlistedTransactionState.InDoubt;

    /// <summary>Its last database, or null. A record that a worker has created again lacks it, so it stays.</summary>
    internal DecidingDatabase? DecidedBy { get; private set; } = current?.Record.DecidedBy;

    /// <summary>The address of that database, as printable text.</summary>
    internal string? LastAddress => DecidedBy is null ? null : EnlistedTransactionReader.Plain(DecidedBy.Address);

    /// <summary>For a branch: the name of its caller's record. Otherwise null.</summary>
    /// <remarks>An earlier version drops it when it rewrites the record, so the first value stays.</remarks>
    internal string? Caller { get; private set; } = current?.Record.Caller;

    /// <summary>Its trace id, or null. A commit or an earlier version may drop it, so the first value stays.</summary>
    internal string? Trace { get; private set; } = current?.Record.Trace;

    /// <summary>Its endpoint's method and route, or null. The first value stays too.</summary>
    internal string? Route { get; private set; } = current?.Record.Route;

    /// <summary>Whether the changes include the creation of its record.</summary>
    internal bool HasCreation { get; private set; }

    /// <summary>Whether it began with a ticket, which a record that a worker has created again does not show.</summary>
    internal bool HasTicket { get; private set; } = current?.Record.Transaction is not null;

    /// <summary>The databases as its program has committed them; empty without such a commit in the log.</summary>
    internal IReadOnlyList<EnlistedDatabase> Committed { get; private set; } = [];

    /// <summary>The databases of the last content with xids. A worker drops these when it reports a doubt.</summary>
    internal IReadOnlyList<EnlistedDatabase> Named { get; private set; } = current?.Record.Databases ?? [];

    /// <summary>What the log shows for an operator's decision; null if it has no content of the record.</summary>
    internal KnownRecord? Known => _last is null
        ? null
        : new(Id!, null, _last) { Origin = _first!, WasCommitted = _wasCommitted };

    /// <summary>The events with their zxids, oldest first.</summary>
    internal IReadOnlyList<(long Zxid, TransactionLine Line)> Events => _events;

    /// <summary>The events, oldest first.</summary>
    internal IReadOnlyList<TransactionLine> Lines => [.. _events.Select(e => e.Line)];

    /// <summary>The databases in which it may still hold locks.</summary>
    internal IEnumerable<string> Locked => current?.Unfinished.Select(d => EnlistedTransactionReader.Plain(d.Name)) ?? [];

    /// <summary>The outcome, which is final unless it is in doubt; null if it is no longer known.</summary>
    internal TransactionOutcome? Outcome => (current?.State, LastStateOf(Record)) switch
    {
        (EnlistedTransactionState.Open, _) => new TransactionOutcome.InDoubt(Id!, "it is still running"),
        (EnlistedTransactionState.Unknown, _) => new TransactionOutcome.InDoubt(Id!, "its record may not be read, or has a form that this version does not know"),
        (EnlistedTransactionState.InDoubt, _) => new TransactionOutcome.InDoubt(
            Id!,
            "a promotion or restore, of the ensemble or of a database, may have lost its decision: compare the "
                + "participants' data, and decide with 'gk tx resolve'"),
        (EnlistedTransactionState.Deciding, _) => new TransactionOutcome.InDoubt(
            Id!,
            $"it is deciding: the commit in {LastAddress} decides it. A recovery worker that knows this database "
                + "normally finds the outcome within seconds"),
        (_, EnlistedTransactionState.Unknown or EnlistedTransactionState.InDoubt or EnlistedTransactionState.Deciding)
            => null,
        (_, EnlistedTransactionState.Committed) => new TransactionOutcome.Committed(Id!),
        _ when Record!.Decision is not null => new TransactionOutcome.Aborted(Id!, [], _isByHand || DecidedBy is null
            ? "by hand"
            : $"{LastAddress} has not committed it, or an operator has aborted it"),
        (null, _) when !IsComplete => null,
        _ when Caller is not null => new TransactionOutcome.Aborted(Id!, [], "its caller has not committed this call"),
        _ => new TransactionOutcome.Aborted(Id!, [], "its program has rolled it back, or its session has ended before the decision"),
    };

    /// <summary>Adds a change of a node. Ignores those of other transactions.</summary>
    internal void Add(NodeChange change)
    {
        var record = change.Type is NodeChangeType.Created or NodeChangeType.DataChanged ? EnlistedTransactionRecord.Decode(change.Data.Span) : null;
        if (Id is null && record is not null && record.Transaction == transaction)
        {
            Id = change.Path[(change.Path.LastIndexOf('/') + 1)..];
        }

        if (Id is null || !change.Path.StartsWith(RecordStore.PathOf(Id), StringComparison.Ordinal))
        {
            return;
        }

        if (_ownerDeleted?.Zxid != change.Zxid)
        {
            Complete();
        }

        if (change.Path != RecordStore.PathOf(Id))
        {
            _ownerDeleted = change.Type == NodeChangeType.Deleted ? change : null;
        }
        else if (change.Type == NodeChangeType.Deleted)
        {
            _ownerDeleted = null;
            Add(change, "record", LastStateOf(_last) switch
            {
                EnlistedTransactionState.Aborted => "is removed: all databases have rolled back",
                EnlistedTransactionState.Committed => "is removed: all databases have committed",
                _ => "is removed",
            });
        }
        else if (record is not null)
        {
            Add(change, record);
        }
    }

    /// <summary>Adds the event for a deletion of the owner's node that no decision has followed. Call it after the last change.</summary>
    internal void Complete()
    {
        if (_ownerDeleted is { } change)
        {
            _ownerDeleted = null;
            var what = current?.State == EnlistedTransactionState.InDoubt
                ? "its session has ended, but it may have committed in the lost history"
                : "can no longer commit: it has given up, or its session has ended";
            Add(change, _last is null ? "program" : EnlistedTransactionReader.NameOf(_last), what);
        }
    }

    /// <summary>The state of a record without its owner. The history shows all its changes.</summary>
    private static EnlistedTransactionState LastStateOf(EnlistedTransactionRecord? record) =>
        EnlistedTransactionRecord.StateOf(record, hasOwner: false, mayLackDecision: false);

    private void Add(NodeChange change, EnlistedTransactionRecord record)
    {
        _first ??= record;
        HasCreation |= change.Type == NodeChangeType.Created;
        var begins = change.Type == NodeChangeType.Created || _last is { IsUnused: true };
        var isDecisive = record.Decision is EnlistedTransactionRecord.Commit or EnlistedTransactionRecord.Last;
        var isOfProgram = (record.Decision is null || isDecisive) && !record.IsOfWorker;
        Named = isOfProgram && record.Databases.Any(d => d.Xids.Count > 0) ? record.Databases : Named;
        _wasCommitted |= _ownerDeleted is not null && isDecisive;
        DecidedBy = DecidedBy?.Name is null ? record.DecidedBy ?? DecidedBy : DecidedBy;
        Caller ??= record.Caller;
        Trace ??= record.Trace;
        Route ??= record.Route;
        HasTicket |= record.Transaction is not null;
        if (Committed is [] && record.Decision == EnlistedTransactionRecord.Commit)
        {
            Committed = record.Databases;
        }

        var program = EnlistedTransactionReader.NameOf(record);
        var joined = string.Join(", ", record.Databases.Where(d => _last?.Databases.Any(b => b.Id == d.Id) != true).Select(d => EnlistedTransactionReader.Plain(d.Name)));
        if (record.IsUnused)
        {
            Add(change, program, "creates the record ahead");
        }
        else if (record.Decision == EnlistedTransactionRecord.Lost)
        {
            var earlier = _last?.Decision == record.Decision && change.Type != NodeChangeType.Created ? _last : null;
            foreach (var found in record.Unfinished.Where(d => earlier?.Unfinished.Any(b => b.Id == d.Id) != true))
            {
                Add(change, EnlistedTransactionReader.Plain(found.Name), "is prepared, and in doubt");
            }
        }
        else if (joined.Length > 0)
        {
            Add(change, program, $"{(begins ? "begins" : "continues")} in {joined}");
        }
        else if (begins && record.Decision is null)
        {
            Add(change, program, "begins");
        }

        if (record.Chosen is { } chosen && _last?.Chosen is null)
        {
            Add(change, "operator", $"notes {EnlistedTransactionReader.Plain(chosen)}, and waits for the standby");
        }

        AddDecision(change, record, program);
        foreach (var database in record.Databases.Where(d => d.IsFinished && _last?.Databases.Any(b => b.Id == d.Id && b.IsFinished) != true))
        {
            Add(change, EnlistedTransactionReader.Plain(database.Name), "has finished, and holds no locks");
        }

        _last = record;
    }

    private void AddDecision(NodeChange change, EnlistedTransactionRecord record, string program)
    {
        var (before, decision) = (_last?.Decision, record.Decision);
        if (decision is EnlistedTransactionRecord.Commit or EnlistedTransactionRecord.Abort
            && (before == EnlistedTransactionRecord.Last || (_last is null && record.DecidedBy?.Name is not null)))
        {
            // The program, a worker and an operator write the same content.
            Add(change, "record", $"has the decision {decision}, from {LastAddress} or by hand");
        }
        else if ((before, decision) is (EnlistedTransactionRecord.Lost, EnlistedTransactionRecord.Commit)
            or (not EnlistedTransactionRecord.Abort, EnlistedTransactionRecord.Abort))
        {
            _isByHand = true;
            Add(change, "operator", $"decides {decision} by hand");
        }
        else if (decision is not (null or EnlistedTransactionRecord.Lost) && before is null)
        {
            _ownerDeleted = null;
            var (what, prepared) = decision == EnlistedTransactionRecord.Last
                ? ($"delegates the decision to {LastAddress}", "all other participants")
                : ($"decides {EnlistedTransactionReader.Plain(decision)}", "all databases");
            Add(change, program, Caller is null ? $"{what}: {prepared} have prepared" : $"its caller {what}");
        }
    }

    private void Add(NodeChange change, string party, string what)
    {
        var (time, text) = (change.Time.ToUnixTimeMilliseconds(), $"{what} (zxid {OutputFormat.Zxid(change.Zxid)})");
        _events.Add((change.Zxid, new TransactionLine(time, EnlistedTransactionReader.NoServer, party, text)));
    }
}

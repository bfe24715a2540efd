using System.Data.Common;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Contracts.Transactions;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>The participants of a <see cref="ProgramCommitHost"/>. It sends each request to all in parallel.</summary>
/// <param name="commit">The transaction.</param>
internal sealed class EnlistedResources(ProgramCommitHost commit)
{
    private readonly List<ITransactionResource> _all = [];

    public IReadOnlyList<ITransactionResource> All => _all;

    public ResourceGate Gate { get; } = new();

    /// <summary>Why these resources cannot commit together; otherwise null.</summary>
    public TransactionNo? Refusal { get; private set; }

    /// <summary>Returns the name under which a participant is prepared.</summary>
    public static string NameOf(string id, int index) => $"{id}/{index + 1}";

    /// <inheritdoc cref="ILastResource.IsLast"/>
    public static bool IsLast(ITransactionResource? resource) => resource is ILastResource { IsLast: true };

    public void Add(ITransactionResource resource)
    {
        if (_all.Count == RecordStore.MaxDatabases)
        {
            throw new ArgumentException(
                $"a transaction has at most {RecordStore.MaxDatabases} connections: split it",
                nameof(resource));
        }

        // The record would have one entry for two servers with one id, so the worker of one could mark the other as
        // finished. If the cause is a failover, the first connection is lost, and the transaction cannot commit either.
        if (_all.Find(r => r.DatabaseId == resource.DatabaseId && r.Server != resource.Server) is { } copy)
        {
            Refusal ??= new TransactionNo(
                resource.Name,
                $"it has the identity of {copy.Name}, but is on another server: if one is a physical copy, run "
                + "ALTER DATABASE … SET grainkeeper.database = 'another name' there, and connect again "
                + "(in MySQL and MariaDB: UPDATE grainkeeper_identity SET name = UUID())");
        }

        _all.Add(resource);
    }

    /// <summary>Answers <see cref="CommitEffect.NameStates"/>.</summary>
    public async Task<Answer> NameStatesAsync()
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(commit.Disposing);
        ProgramContext.CancelAfter(limit, commit.Timeout);
        var all = await Task.WhenAll(_all.OfType<INamingResource>().Select(NameOneAsync)).OnPool();
        return all.Select(each => each.Refusal).FirstOrDefault(refusal => refusal is not null)
            ?? new(new CommitInput.Named([.. all.Select(each => each.States).OfType<NamedStates>()]));

        async Task<(NamedStates? States, Answer? Refusal)> NameOneAsync(INamingResource resource)
        {
            try
            {
                var xid = await resource.NameStatesAsync(limit.Token).OnPool();
                return (xid is null ? null : new(resource.DatabaseId, xid), null);
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                var (no, cause) = Explain(resource, e);
                return (null, Answer.Refused([no], cause));
            }
        }
    }

    /// <summary>Prepares all, as soon as the connections may be used.</summary>
    public async Task<Votes> PrepareAsync(string id)
    {
        var votes = await Gate.RunAsync(async () =>
        {
            using var limit = CancellationTokenSource.CreateLinkedTokenSource(commit.Disposing);
            ProgramContext.CancelAfter(limit, commit.Timeout);
            return await Task.WhenAll(_all.Select((r, i) => PrepareAsync(r, id, i, limit.Token))).OnPool();
        }).OnPool();
        var causes = votes.Select(v => v.Cause).OfType<Exception>();
        return new(
            [.. votes.Select(v => v.Xids)],
            [.. votes.Select(v => v.No).OfType<TransactionNo>()],
            causes.FirstOrDefault(e => e is DbException) ?? causes.LastOrDefault());
    }

    /// <summary>Returns why the wait for a vote has ended.</summary>
    public string DescribeCancellation() => commit.Disposing.IsCancellationRequested
        ? "the transaction was disposed of"
        : $"it was not prepared within {commit.Timeout.TotalSeconds:0.###} s (TransactionSettings.Timeout)";

    /// <summary>Answers <see cref="CommitEffect.Commit"/>.</summary>
    public async Task<CommitInput> CommitAsync(string id, CommitEffect.Commit request, CancellationToken token)
    {
        var results = await Task.WhenAll(request.Participants.Select(CommitOneAsync)).OnPool();
        return new CommitInput.Applied([.. request.Participants.Where((_, i) => results[i])]);

        async Task<bool> CommitOneAsync(int index)
        {
            try
            {
                await (IsLast(_all[index]) ? Task.CompletedTask
                    : _all[index] is IOrderingResource ordering
                    ? ordering.CommitAsync(NameOf(id, index), request.AreOthersApplied, token)
                    : _all[index].CommitAsync(NameOf(id, index), token)).OnPool();
                return true;
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                // The first round has logged the failure.
                Warn(request.IsRepeated ? null : commit.Logger, "committed", _all[index], e);
                return false;
            }
        }
    }

    /// <summary>Answers <see cref="CommitEffect.RollBack"/>; null if some participants are left to workers.</summary>
    public async Task<CommitInput?> RollBackAsync(bool mayBePrepared, CancellationToken token)
    {
        var id = mayBePrepared ? commit.Record.Id : null;
        if ((await Task.WhenAll(_all.Select(RollBackOneAsync)).OnPool()).Contains(false))
        {
            return null;
        }

        // A scope may abort while its barriers are being created.
        await commit.Record.Storing.OnPool();
        return new CommitInput.RolledBack();

        async Task<bool> RollBackOneAsync(ITransactionResource resource, int index)
        {
            try
            {
                await (resource == commit.Last?.Resource
                    ? commit.Last.EndAsync()
                    : resource.RollbackAsync(id is null ? null : NameOf(id, index), token)).OnPool();
                return true;
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                commit.Step(new CommitInput.Delayed());
                Warn(commit.Logger, "rolled back", resource, e);
                return false;
            }
        }
    }

    // The SQLSTATEs of constraints and RAISE, and those of serialization failures, deadlocks and lock timeouts.
    private static NoVoteCause Classify(ITransactionResource resource, Exception e) =>
        (e as DbException ?? e.InnerException as DbException)?.SqlState switch
        {
            ['2', '3', ..] or "P0001" => NoVoteCause.Refusal,
            "40001" or "40P01" or "55P03" => NoVoteCause.Conflict,
            _ => resource is IOrderingResource own && own.IsConflict(e) ? NoVoteCause.Conflict : NoVoteCause.Other,
        };

    private void Warn(ILogger? logger, string what, ITransactionResource resource, Exception e) => logger?.LogWarning(
        "Transaction {Id} could not be {Finished} in {Database}: {Reason}. A worker will repeat it",
        commit.Id,
        what,
        resource.Name,
        e.Message);

    private async Task<(IReadOnlyList<string> Xids, TransactionNo? No, Exception? Cause)> PrepareAsync(
        ITransactionResource resource, string id, int index, CancellationToken token)
    {
        try
        {
            if (IsLast(resource))
            {
                await commit.Last!.MarkAsync(id, token).OnPool();
                return ([], null, null);
            }

            await commit.Client.Workers.RequireAsync(resource, token).OnPool();
            var xid = await commit.Required.PrepareAsync(resource, NameOf(id, index), token).OnPool();
            return ((resource as IDatabaseResource)?.Xids ?? (xid is null ? [] : [xid]), null, null);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            var (no, cause) = Explain(resource, e);
            return ([], no, cause);
        }
    }

    public (TransactionNo No, Exception? Cause) Explain(ITransactionResource resource, Exception e)
    {
        if (e is OperationCanceledException)
        {
            return (new TransactionNo(resource.Name, DescribeCancellation()), null);
        }

        // The packages of the databases add the remedy in an outer exception.
        var cause = e as DbException ?? e.InnerException as DbException ?? e;
        return (new TransactionNo(resource.Name, e.Message) { Cause = Classify(resource, e) }, cause);
    }

    /// <summary>The result of preparing.</summary>
    /// <param name="Xids">See <see cref="CommitInput.Prepared"/>.</param>
    /// <param name="Refusals">Empty if all are prepared.</param>
    /// <param name="Cause">See <see cref="ProgramCommitHost.Cause"/>.</param>
    public sealed record Votes(
        IReadOnlyList<IReadOnlyList<string>> Xids, IReadOnlyList<TransactionNo> Refusals, Exception? Cause);
}

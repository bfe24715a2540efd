using System.Text.Json.Serialization;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>
/// The records that a busy client has created ahead, so that the token of a call need not wait for a write. The
/// transaction that takes one writes its content while the call runs, and creates the next one in that write.
/// </summary>
/// <remarks>
/// A snapshot of the servers can have such a record, but lack all that its transaction has done. So an unused record
/// must prove no more than a missing one, by rule 4 of <see cref="ProgramCommit"/>:
/// <list type="bullet">
/// <item>Its decision is <see cref="EnlistedTransactionRecord.Lost"/>, so no worker or grain rolls back by it.</item>
/// <item>Its program concludes no abort from its owner alone, and decides only if the record has its writes.</item>
/// <item>A worker deletes it only if no such snapshot can have brought it back.</item>
/// </list>
/// </remarks>
internal sealed class RecordsAhead
{
    /// <summary>The milliseconds after which a client deletes a record that it has not used.</summary>
    public const int Lifetime = 1_000;

    /// <summary>A client is busy if this many transactions have begun to call within the lifetime.</summary>
    public const int MinDemand = 4;

    private const int MaxCount = 64;
    private readonly Queue<long> _demand = new();
    private readonly List<RecordAhead> _unused = [];

    public bool IsEmpty => _unused is [];

    /// <summary>Whether a worker deletes an unused record that has lost its owner.</summary>
    /// <param name="createdIn">The epoch of its creation.</param>
    /// <param name="endedIn">That of the owner's deletion. Servers continue from a snapshot in a new epoch.</param>
    /// <param name="mayBeLost">Whether a loss is recorded, after which a missing record leaves a doubt too.</param>
    /// <param name="age">See <see cref="RecordAge.ByAnyLeaders"/>.</param>
    public static bool MayDelete(int createdIn, int endedIn, bool mayBeLost, TimeSpan age) =>
        createdIn == endedIn || mayBeLost || age > RecordLifetime.OfUnlisted;

    /// <summary>Notes the first call of a transaction. Times are milliseconds.</summary>
    public void NoteDemand(long now)
    {
        _demand.Enqueue(now);
        _ = _demand.Count > MinDemand && _demand.TryDequeue(out _);
    }

    /// <summary>Whether a transaction that writes its record creates another one.</summary>
    public bool IsWanted(long now) =>
        _demand.Count == MinDemand && now - _demand.Peek() < Lifetime && _unused.Count < MaxCount;

    public void Add(RecordAhead record) => _unused.Add(record);

    /// <summary>Removes and returns the newest record, so that those expire which the client does not need.</summary>
    public RecordAhead? Take(long session, long now)
    {
        if (_unused is not [.., var newest] || newest.Session != session || now - newest.Since >= Lifetime)
        {
            return null;
        }

        _unused.RemoveAt(_unused.Count - 1);
        return newest;
    }

    /// <summary>Removes and returns the records that the client deletes.</summary>
    public List<RecordAhead> TakeExpired(long now)
    {
        var expired = _unused.FindAll(each => now - each.Since >= Lifetime);
        _unused.RemoveAll(expired.Contains);
        return expired;
    }
}

/// <summary>A record that no transaction has taken.</summary>
/// <param name="Id">Its name.</param>
/// <param name="Created">The zxid of its creation.</param>
/// <param name="Session">The session of its owner.</param>
/// <param name="Since">When its creation began.</param>
internal sealed record RecordAhead(string Id, Zxid Created, long Session, long Since);

/// <content>The content of a record that was created ahead.</content>
internal sealed partial record EnlistedTransactionRecord
{
    /// <summary>Holds no locks, and states no outcome. Its <see cref="Transaction"/> is no id.</summary>
    public static EnlistedTransactionRecord Unused { get; } = new() { Transaction = "unused", Decision = Lost };

    /// <summary>Whether no program, worker or operator has written it since it was created ahead.</summary>
    [JsonIgnore]
    public bool IsUnused =>
        this is { Decision: Lost, Databases: [], Chosen: null } && Transaction == Unused.Transaction;
}

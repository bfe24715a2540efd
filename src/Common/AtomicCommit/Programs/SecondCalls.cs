using System.Collections.Concurrent;

namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>
/// The databases that the work of one service has used, by their <see cref="OpenCall.Key"/>. It refuses a use that
/// would miss the rows of another call, because those are in another transaction of that database. The caller's side
/// of these rules is in <see cref="CallLedger"/> and <see cref="VoteLedger"/>.
/// </summary>
/// <remarks>One thread at a time changes it. Any may read it.</remarks>
/// <param name="isIndependent">Whether the program has declared that its work need not see other calls.</param>
internal sealed class SecondCalls(bool isIndependent)
{
    // In an open branch, the value is the connection.
    private readonly ConcurrentDictionary<string, object?> _used = new(StringComparer.Ordinal);
    private readonly ConcurrentDictionary<string, bool> _beside = new(StringComparer.Ordinal);
    private CallRequest? _request;
    private SecondCalls? _around;

    /// <summary>The keys whose rows the work's own calls would miss: its own so far, and its callers'.</summary>
    public IEnumerable<string> Unseen => _used.Select(use => use.Key).Concat(_around?.Unseen ?? [])
        .Concat(_beside.Select(use => use.Key)).Concat(_request?.Separate.Union(_request.Open.Keys) ?? []);

    /// <summary>The keys that its response reports, because the caller's next request cannot continue them.</summary>
    public IEnumerable<string> Separate => _used.Where(use => use.Value is null).Select(use => use.Key);

    /// <summary>Returns the <see cref="EnlistedTransactionRecord.Read"/> of a prepared transaction.</summary>
    /// <param name="record">Its record. The calls of an open branch have already reported their keys.</param>
    /// <param name="participants">Its participants.</param>
    /// <param name="readers">The positions of those that have only read.</param>
    public static string[]? FindRead(
        EnlistedTransactionRecord record, IReadOnlyList<CommitParticipant> participants, IReadOnlyList<int> readers)
    {
        if (readers is [] || record.Caller is null || record.Continues)
        {
            return null;
        }

        var others = participants.Where((_, index) => !readers.Contains(index)).Select(each => each.DatabaseId);
        string[] read = [.. readers.Select(index => participants[index].DatabaseId).Except(others)];
        return read is [] ? null : read;
    }

    /// <summary>Precedes each work.</summary>
    /// <param name="request">Null if the caller does not describe its requests, or the work has none.</param>
    /// <param name="around">Those of another branch of the same caller, in whose work this one runs; or null.</param>
    public void Begin(CallRequest? request, SecondCalls? around) => (_request, _around) = (request, around);

    /// <summary>Notes the keys of the calls that a branch around or within this one has made.</summary>
    public void NoteBeside(IEnumerable<string> keys)
    {
        foreach (var key in keys)
        {
            _beside[key] = true;
        }
    }

    /// <summary>Notes a database of a work that does not continue, unless it returns a refusal.</summary>
    /// <param name="key">Its key.</param>
    /// <param name="isCalled">See <see cref="CallLedger.HasUsed"/>.</param>
    public CallRefusal? Use(string key, bool isCalled)
    {
        if ((isCalled && !isIndependent) || _request?.AdmitsSeparate(key, !isIndependent) == false)
        {
            return CallRefusal.Separate;
        }

        _used[key] = null;
        return null;
    }

    /// <summary>Forgets the databases that a prepared branch has only read, so its response omits their keys.</summary>
    public void ForgetRead(IEnumerable<string> keys)
    {
        foreach (var key in keys)
        {
            _used.TryRemove(key, out _);
        }
    }

    /// <summary>Notes that a call of an open branch uses a database. Returns why it must not, or null.</summary>
    /// <param name="key">Its key.</param>
    /// <param name="isCalled">See <see cref="CallLedger.HasUsed"/>.</param>
    /// <param name="connection">The connection.</param>
    /// <param name="branch">The branch.</param>
    /// <param name="all">Those of all open branches of the same caller in this instance.</param>
    public CallRefusal? Continue(
        string key, bool isCalled, object connection, OpenBranch branch, IEnumerable<SecondCalls> all) =>
        isCalled ? CallRefusal.Separate : Claim(key, connection, all) ?? branch.FindRefusal(_request!, key);

    /// <summary>Gives a database to one connection of a caller's open branches, unless another has it.</summary>
    /// <inheritdoc cref="Continue"/>
    public CallRefusal? Claim(string key, object connection, IEnumerable<SecondCalls> all) =>
        all.Any(other => other != this && other._used.ContainsKey(key)) || _used.GetOrAdd(key, connection) != connection
            ? CallRefusal.OtherConnection
            : null;
}

namespace GrainKeeper.Core.AtomicCommit.Programs;

/// <summary>
/// What a caller knows about the <see cref="OpenBranch"/>es of its calls: where they are, and which calls count.
/// </summary>
/// <param name="sender">Distinguishes the caller from the other callers in its transaction.</param>
internal sealed class CallLedger(long sender)
{
    private readonly Dictionary<string, string> _records = new(StringComparer.Ordinal);
    private readonly HashSet<string> _known = new(StringComparer.Ordinal);
    private readonly HashSet<string> _separate = new(StringComparer.Ordinal);
    private readonly HashSet<(string Record, int Number)> _counted = [];
    private readonly Queue<int> _failed = new();
    private int _requests;

    /// <summary>Whether a call has missed the branch of another one. Then the transaction must not commit.</summary>
    public bool HasMissed { get; private set; }

    /// <summary>The records of all open branches that have answered.</summary>
    public IReadOnlyCollection<string> Known => _known;

    /// <summary>The branches with calls that count.</summary>
    public IReadOnlyList<CountedCalls> Counted =>
        [.. _counted.Order().GroupBy(c => c.Record, c => c.Number).Select(g => new CountedCalls(g.Key, [.. g]))];

    /// <summary>Returns the description of a new request.</summary>
    public CallRequest Begin() =>
        new(sender, ++_requests, [.. _failed], new Dictionary<string, string>(_records)) { Separate = [.. _separate] };

    /// <summary>Notes the keys of branches that have answered, and do not continue.</summary>
    public void NoteSeparate(IEnumerable<string> keys) => _separate.UnionWith(keys);

    /// <summary>Notes a successful response. Returns false if its service has another branch for this caller.</summary>
    public bool Receive(string record, OpenCall call)
    {
        _known.Add(record);
        var isSame = _records.TryAdd(call.Key, record) || _records[call.Key] == record;
        HasMissed |= !isSame;
        return isSame;
    }

    /// <summary>Notes that an instance has refused a request, because it lacks the branch.</summary>
    public void NoteMisdirected() => HasMissed = true;

    /// <summary>Makes a call a part of the transaction.</summary>
    public void Count(string record, OpenCall call) => _counted.Add((record, call.Number));

    /// <summary>Notes that a request will never count, so that later ones need not see its changes.</summary>
    public void Fail(int request)
    {
        // A branch that misses an older failure notices it when it prepares.
        _failed.Enqueue(request);
        if (_failed.Count > CallRequest.MaxFailed)
        {
            _failed.Dequeue();
        }
    }
}

/// <summary>Describes a request of a caller that can ask open branches to prepare.</summary>
/// <param name="Sender">The caller.</param>
/// <param name="Number">Its number, from 1. A repeated or hedged request keeps it.</param>
/// <param name="Failed">The last requests that will never count.</param>
/// <param name="Open">The records of the caller's open branches, by the keys of their services.</param>
internal sealed record CallRequest(
    long Sender, int Number, IReadOnlyList<int> Failed, IReadOnlyDictionary<string, string> Open)
{
    public const int MaxFailed = 32;

    /// <summary>The keys of services that have run an earlier call in a branch that does not continue.</summary>
    public IReadOnlyList<string> Separate { get; init; } = [];
}

/// <summary>A call that an open branch has run.</summary>
/// <param name="Key">Names the service and its database, alike in all instances.</param>
/// <param name="Number">Numbers the runs in the branch, from 1.</param>
internal sealed record OpenCall(string Key, int Number);

/// <summary>The calls that an open branch must keep, in ascending order.</summary>
internal sealed record CountedCalls(string Record, IReadOnlyList<int> Numbers);

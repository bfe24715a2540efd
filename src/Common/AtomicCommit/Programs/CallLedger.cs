using System.Security.Cryptography;
using System.Text;

namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>
/// What a caller knows about the <see cref="OpenBranch"/>es of its calls: where they are, and which calls count.
/// </summary>
internal sealed class CallLedger
{
    private readonly Dictionary<string, string> _records = new(StringComparer.Ordinal);
    private readonly HashSet<string> _known = new(StringComparer.Ordinal);

    // The keys of the responses that may still count, by their requests, and how many of them have each key.
    private readonly Dictionary<int, (string Key, bool IsOpen)[]> _keys = [];
    private readonly Dictionary<(string Key, bool IsOpen), int> _uses = [];
    private readonly HashSet<(string Record, int Number)> _counted = [];
    private readonly Queue<int> _failed = new();

    /// <summary>The number of the last request.</summary>
    public int Requests { get; private set; }

    /// <summary>In a branch: its keys so far and those of its callers, whose rows its calls would miss.</summary>
    public IEnumerable<string> Inherited { get; set; } = [];

    /// <summary>Whether a call has missed the branch of another one. Then the transaction must not commit.</summary>
    public bool HasMissed { get; private set; }

    /// <summary>The records of all open branches that have answered.</summary>
    public IReadOnlyCollection<string> Known => _known;

    /// <summary>The branches with calls that count.</summary>
    public IReadOnlyList<CountedCalls> Counted =>
        [.. _counted.Order().GroupBy(c => c.Record, c => c.Number).Select(g => new CountedCalls(g.Key, [.. g]))];

    /// <summary>Returns the description of a new request.</summary>
    /// <param name="sender">See <see cref="CallRequest.Sender"/>.</param>
    /// <param name="own">The keys of an outermost caller's databases, whose rows its own endpoints would miss.</param>
    public CallRequest Begin(long sender, IEnumerable<string>? own = null) =>
        new(sender, ++Requests, [.. _failed], _records.ToDictionary())
        {
            // A caller returns the keys of this branch's own open branches to it.
            Separate =
            [
                .. _uses.Keys.Where(use => !use.IsOpen).Select(use => use.Key)
                    .Union(Inherited.Where(key => !_uses.ContainsKey((key, true)))).Union(own ?? []),
            ],
        };

    /// <summary>Notes the keys of a successful response.</summary>
    /// <param name="request">Its request.</param>
    /// <param name="separate">Those of the branches that the caller's next request cannot continue.</param>
    /// <param name="open">Those of its open branches.</param>
    public void NoteKeys(int request, IEnumerable<string> separate, IEnumerable<string> open)
    {
        Forget(request);
        foreach (var use in _keys[request] = [.. separate.Select(k => (k, false)).Union(open.Select(k => (k, true)))])
        {
            _uses[use] = _uses.GetValueOrDefault(use) + 1;
        }
    }

    /// <summary>Returns the keys of the responses that may count, for the requests after one.</summary>
    public IReadOnlyList<string> KeysAfter(int request) =>
    [
        .. Enumerable.Range(request + 1, Requests - request).SelectMany(each => _keys.GetValueOrDefault(each) ?? [])
            .Select(use => use.Key).Distinct(),
    ];

    /// <summary>Whether a call that may count has used a key, so that the caller itself would miss its rows.</summary>
    public bool HasUsed(string key) => _uses.ContainsKey((key, false)) || _uses.ContainsKey((key, true));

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

    /// <summary>Notes that a request will never count. Later ones need not see it, and may repeat it.</summary>
    public void Fail(int request)
    {
        Forget(request);
        if (!_failed.Contains(request))
        {
            _failed.Enqueue(request);
        }

        // A branch that misses an older failure notices it when it prepares.
        if (_failed.Count > CallRequest.MaxFailed)
        {
            _failed.Dequeue();
        }
    }

    private void Forget(int request)
    {
        foreach (var use in _keys.Remove(request, out var uses) ? uses : [])
        {
            _ = --_uses[use] == 0 && _uses.Remove(use);
        }
    }
}

/// <summary>Describes a request of a caller that can ask open branches to prepare.</summary>
/// <param name="Sender"><see cref="EnlistedTransactionRecord.SenderOf"/> the caller's own record.</param>
/// <param name="Number">Its number, from 1. A repeated or hedged request keeps it.</param>
/// <param name="Failed">The last requests that will never count.</param>
/// <param name="Open">The records of the caller's open branches, by the keys of their services.</param>
internal sealed record CallRequest(
    long Sender, int Number, IReadOnlyList<int> Failed, IReadOnlyDictionary<string, string> Open)
{
    public const int MaxFailed = 32;

    /// <summary>In a service: a random number for each arrival of the request, which all its branches share.</summary>
    public int Run { get; init; }

    /// <summary>The keys of earlier calls whose branches this request cannot continue.</summary>
    public IReadOnlyList<string> Separate { get; init; } = [];

    /// <summary>Whether a branch of its own may run the request in a service's database.</summary>
    /// <param name="key">See <see cref="OpenCall.Key"/>.</param>
    /// <param name="follows">See <see cref="EnlistedTransactionRecord.Follows"/>.</param>
    public bool AdmitsSeparate(string key, bool follows) =>
        !Open.ContainsKey(key) && !(follows && Separate.Contains(key));
}

/// <summary>A call that an open branch has run.</summary>
/// <param name="Key">Names the service and its database, alike in all instances.</param>
/// <param name="Number">Numbers the runs in the branch, from 1.</param>
internal sealed record OpenCall(string Key, int Number)
{
    /// <summary>The number of hexadecimal digits of a <see cref="Key"/>.</summary>
    public const int KeyLength = 12;

    /// <summary>Returns a <see cref="Key"/>. Instances may reach a database under different names.</summary>
    /// <param name="service">The name of the program.</param>
    /// <param name="database">The id of the database; null for a branch that begins without one.</param>
    public static string KeyOf(string service, string? database) =>
        Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes($"{service}\n{database}")))[..KeyLength];
}

/// <summary>The calls that an open branch must keep, in ascending order.</summary>
internal sealed record CountedCalls(string Record, IReadOnlyList<int> Numbers);

using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Simulation.Checking;

/// <summary>
/// Checks the guarantees for a host of atomic commit: every later leader finds the acknowledged records, in order. A record that an established leader does not find never appears later.
/// Each record contains a unique number.
/// </summary>
internal sealed class TransactionRecordChecker
{
    private readonly Dictionary<TransactionRoleKey, List<long>> _table = [];
    private readonly Dictionary<long, (Epoch Epoch, TransactionRoleKey Key)> _issued = [];
    private readonly HashSet<long> _committed = [];
    private readonly HashSet<long> _acknowledged = [];
    private readonly HashSet<TransactionRoleKey> _forgetting = [];
    private readonly HashSet<long> _gone = [];

    /// <summary>The number of acknowledged records.</summary>
    public int Acknowledged => _acknowledged.Count;

    /// <summary>The number of completed reads.</summary>
    public int Reads { get; private set; }

    /// <summary>The number of records that a later leader has found to be lost.</summary>
    public int Gone => _gone.Count;

    /// <summary>The expected records in every state.</summary>
    public IEnumerable<StateFact> Facts() => _table.Select(t => StateFact.OfParty(t.Key, t.Value));

    /// <summary>Returns the number in a record.</summary>
    public static long NumberOf(TransactionRecord record) => record is TransactionRecord.Decided decided
        ? long.Parse(decided.Reason, System.Globalization.CultureInfo.InvariantCulture)
        : throw new InvalidOperationException($"an unknown record {record.Describe()}");

    /// <summary>Called when a record is passed to a leader.</summary>
    public void Issued(Epoch epoch, TransactionRoleKey key, long number) => _issued.Add(number, (epoch, key));

    /// <summary>Called when a leader is asked to remove records.</summary>
    public void Forgetting(TransactionRoleKey key) => _forgetting.Add(key);

    /// <summary>Checks a committed record.</summary>
    public void Committed(Zxid zxid, KeyedTransactionRecord entry)
    {
        var number = NumberOf(entry.Record);
        var key = new TransactionRoleKey(entry.Id, entry.Role);
        Require(_issued.TryGetValue(number, out var issued) && issued.Key == key, "only written records are committed", $"{zxid} commits {number} for {key}");
        Require(_committed.Add(number), "a record is committed once", $"{zxid} commits {number} again");
        Require(!_gone.Contains(number), "missing records never appear later", $"{zxid} commits {number} for {key}, which an established leader did not find");
        Require(zxid.Epoch == issued.Epoch, "a record is committed in the epoch in which it was written", $"{zxid} commits {number}, which was written in epoch {issued.Epoch}");
        if (!_table.TryGetValue(key, out var all))
        {
            _table.Add(key, all = []);
        }

        all.Add(number);
    }

    /// <summary>Checks the removal of a party's records.</summary>
    public void Forgotten(Zxid zxid, TransactionRoleKey key)
    {
        var isMark = AgeMark.Read(key) > 0;
        Require(isMark || _forgetting.Contains(key), "records are removed only on request", $"{zxid} forgets {key}");
        _table.Remove(key);
    }

    /// <summary>Checks an acknowledged record.</summary>
    public void Done(long number)
    {
        Require(_committed.Contains(number), "acknowledged records are committed", $"{number} is acknowledged, but not committed");
        _acknowledged.Add(number);
    }

    /// <summary>Checks the records that a host receives when its server is established as leader.</summary>
    public void Began(ServerId server, Epoch epoch, IReadOnlyList<TransactionRecordSet> commits)
    {
        var found = new HashSet<long>();
        foreach (var commit in commits)
        {
            Match($"server {server} begins epoch {epoch} with", commit);
            found.UnionWith(commit.Records().Select(NumberOf));
        }

        foreach (var (number, (of, key)) in _issued)
        {
            if (of < epoch && !found.Contains(number) && !_forgetting.Contains(key))
            {
                Require(!_acknowledged.Contains(number), "acknowledged records are found", $"server {server} begins epoch {epoch} without {number} of {key}");
                Lose(number);
            }
        }
    }

    /// <summary>Returns the records that the answer to a read must contain if it is sent now.</summary>
    public IReadOnlyList<long> Asked(Epoch epoch, TransactionRoleKey key, bool barrier) =>
        [.. _issued.Where(i => i.Value.Key == key && (barrier || i.Value.Epoch == epoch)).Select(i => i.Key)];

    /// <summary>Checks the answer to a read.</summary>
    /// <param name="key">The party to which the records belong.</param>
    /// <param name="before">The records written before the read.</param>
    /// <param name="commit">The answer.</param>
    public void WasRead(TransactionRoleKey key, IReadOnlyList<long> before, TransactionRecordSet? commit)
    {
        Reads++;
        if (commit is not null)
        {
            Match("a read gives", commit);
        }

        var found = commit?.Records().Select(NumberOf).ToHashSet() ?? [];
        foreach (var number in before)
        {
            if (!found.Contains(number) && !_forgetting.Contains(key))
            {
                Require(!_acknowledged.Contains(number), "acknowledged records are found", $"a read of {key} lacks {number}");
                Lose(number);
            }
        }
    }

    private void Lose(long number)
    {
        if (!_committed.Contains(number))
        {
            _gone.Add(number);
        }
    }

    private void Match(string subject, TransactionRecordSet commit)
    {
        var numbers = commit.Records().Select(NumberOf).ToArray();
        var known = _table.GetValueOrDefault(commit.Key) ?? [];
        Require(
            _forgetting.Contains(commit.Key) || known.Take(numbers.Length).SequenceEqual(numbers),
            "records are in order",
            $"{subject} [{string.Join(' ', numbers)}] for {commit.Key}; committed are [{string.Join(' ', known)}]");
    }

    private static void Require(bool condition, string property, string problem)
    {
        if (!condition)
        {
            throw new PropertyViolatedException(property, problem);
        }
    }
}

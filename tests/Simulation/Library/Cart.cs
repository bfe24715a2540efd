namespace GrainKeeper.Simulation.Library;

/// <summary>One transaction of <see cref="Carts"/>. It compares the committed rows with the calls that count.</summary>
internal sealed class Cart(string name, EventLoop loop)
{
    /// <summary>A row that no database can prepare.</summary>
    public const string Forbidden = "forbidden";

    private readonly SortedSet<string> _counted = new(StringComparer.Ordinal);
    private readonly SortedSet<string> _committed = new(StringComparer.Ordinal);
    private readonly List<CartReply> _replies = [];
    private int _rows;

    public string Name => name;

    /// <summary>Whether it only meets failures after which an open branch must continue.</summary>
    public bool IsMild { get; init; }

    /// <summary>Whether the service that the called one calls continues its branches too.</summary>
    public bool AuditContinues { get; init; }

    /// <summary>Whether its services join by <c>JoinTransaction</c>, and not by a callback.</summary>
    public bool HasContexts { get; init; }

    /// <summary>Whether its caller has made all calls, and wants to commit.</summary>
    public bool IsWanted { get; set; }

    /// <summary>Whether the COMMIT of its last database is on its way.</summary>
    public bool IsCommittingLast { get; set; }

    /// <summary>Whether it has committed, as its caller has learned; null if that has not.</summary>
    public bool? Outcome { get; set; }

    /// <summary>Whether a row has committed.</summary>
    public bool HasRows => _committed.Count > 0;

    /// <summary>The number of the caller's calls and own changes that count.</summary>
    public int Calls => _replies.Count;

    public long BeganAt { get; } = loop.Now;

    /// <summary>Whether a failure outside of the guarantees exempts it from the checks.</summary>
    public required Func<Cart, bool> IsExcused { get; init; }

    /// <summary>Whether a row belongs to a call that has returned to the outermost caller.</summary>
    public bool Counts(string row) => _counted.Contains(row);

    /// <summary>Whether it meets a failure that may abort it.</summary>
    public bool Meets(SimRandom random, double chance) => !IsMild && random.Chance(chance);

    /// <summary>Names a row. Each run of a request writes its own.</summary>
    public string NextRow(string database) => $"{database}{++_rows}";

    /// <summary>Notes a call that has returned to the outermost caller.</summary>
    public void Count(CartReply reply)
    {
        _counted.UnionWith(reply.Rows);
        _replies.Add(reply);
    }

    public void Commit(string row)
    {
        Require(Counts(row), "a call that has failed has no effect", row);
        _committed.Add(row);
    }

    /// <summary>Follows an action of <c>AfterCommit</c>.</summary>
    public void NoteAction(string row) =>
        Require(_committed.Contains(row), "an action runs only after the commit of its call", row);

    /// <summary>Checks a cart of which nothing is prepared any longer.</summary>
    public void CheckEnd()
    {
        var lacking = string.Join(' ', _counted.Except(_committed));
        Check(!HasRows || lacking is "", "all calls that count commit, or none", $"without {lacking}");
        Check(Outcome != !HasRows || _counted.Count == 0, "the caller learns the outcome", $"commit: {Outcome}");
        foreach (var reply in HasRows ? _replies : [])
        {
            var (missed, dirty) = (string.Join(' ', reply.Missed), string.Join(' ', reply.Seen.Except(_counted)));
            Check(missed is "", "a call sees the earlier ones", $"{reply.Rows[0]} has missed {missed}");
            Check(dirty is "", "a call sees no failed one", $"{reply.Rows[0]} has seen {dirty}");
        }
    }

    // The library would catch an exception that is thrown here.
    public void Require(bool holds, string property, string details)
    {
        if (!holds)
        {
            loop.After(0, () => Check(false, property, details));
        }
    }

    private void Check(bool holds, string property, string details)
    {
        if (!holds && !IsExcused(this))
        {
            throw new PropertyViolatedException(property, $"{name}: {details}");
        }
    }
}

/// <summary>The result of a call.</summary>
/// <param name="Rows">Its row in the service's database, then its other rows, and those of its own calls.</param>
/// <param name="Seen">The uncommitted rows that it has read.</param>
internal sealed record CartReply(string[] Rows, string[] Seen)
{
    /// <summary>The rows of earlier calls that it, or one of its own calls, has not seen.</summary>
    public string[] Missed { get; init; } = [];
}

using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Simulation.Model;

namespace GrainKeeper.Simulation.Checking;

/// <summary>Checks that two servers with the same last transaction have the same state, that it matches the model, and that no state has an ephemeral node without its session.</summary>
internal sealed class StateChecker(TreeModel? model, TransactionRecordChecker commits, TreeTransactionChecker transactions)
{
    private readonly Dictionary<Zxid, (ulong Digest, string Source)> _known = [];

    /// <summary>The number of compared states.</summary>
    public int Compared { get; private set; }

    /// <summary>Compares a serving server's state with all others at the same zxid.</summary>
    /// <param name="server">The server.</param>
    /// <param name="applied">The last transaction in its state.</param>
    /// <param name="facts">The state.</param>
    public void Check(ServerId server, Zxid applied, IReadOnlyList<StateFact> facts)
    {
        Compared++;
        CheckOwners(server, applied, facts);
        if (model is not null && model.Last == applied)
        {
            Compare($"server {server}", facts, applied);
        }

        var digest = StateFact.Digest(facts);
        if (!_known.TryGetValue(applied, out var known))
        {
            _known.Add(applied, (digest, $"server {server}"));
        }
        else if (known.Digest != digest)
        {
            throw new PropertyViolatedException("equal states", $"server {server} and {known.Source} differ at {applied}");
        }
    }

    private static void CheckOwners(ServerId server, Zxid applied, IReadOnlyList<StateFact> facts)
    {
        HashSet<string>? names = null;
        foreach (var fact in facts)
        {
            if (fact.Stat.EphemeralOwner is not 0 and var owner)
            {
                names ??= [.. facts.Select(f => f.Name)];
                if (!names.Contains(StateFact.SessionName(owner)))
                {
                    throw new PropertyViolatedException("ephemerals go with their session", $"server {server} has {fact.Name} at {applied}, but no session {owner:x}");
                }
            }
        }
    }

    private void Compare(string subject, IReadOnlyList<StateFact> facts, Zxid applied)
    {
        var expected = new Dictionary<string, StateFact>(facts.Count, StringComparer.Ordinal);
        foreach (var fact in model!.Facts().Concat(commits.Facts()).Concat(transactions.Facts()))
        {
            expected.Add(fact.Name, fact);
        }

        foreach (var fact in facts.Where(f => !f.IsOfResults))
        {
            if (!expected.Remove(fact.Name, out var right))
            {
                throw new PropertyViolatedException("equal states", $"{subject} has {fact} at {applied}, which should not be there");
            }

            if (right != fact)
            {
                throw new PropertyViolatedException("equal states", $"{subject} has {fact} at {applied}; expected is {right}");
            }
        }

        if (expected.Count > 0)
        {
            throw new PropertyViolatedException("equal states", $"{subject} lacks {expected.Values.First()} at {applied}");
        }
    }
}

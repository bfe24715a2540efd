using System.Buffers;
using GrainKeeper.Common;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Forwarding;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Reconfiguration;

/// <summary>
/// Collects the reports of the other trees' leaders at the leader of the root tree. That leader asks its learners, and
/// each server answers for the trees that it leads. A report that is lost or late is missing in the result.
/// </summary>
/// <param name="peer">This server in the root tree.</param>
/// <param name="number">Not below the number of any survey of this server's earlier cores.</param>
internal sealed class LeaderSurvey(ZabPeer peer, long number)
{
    private readonly HashSet<ServerId> _awaited = [];
    private readonly List<LedTree> _trees = [];
    private long _number = number;
    private bool _mustAsk;

    /// <summary>The reports of the last survey so far.</summary>
    public IReadOnlyList<LedTree> Trees => _trees;

    /// <summary>Whether all servers that were asked have answered.</summary>
    public bool IsComplete => _awaited.Count == 0;

    /// <summary>Discards the last survey and begins another one. <see cref="Flush"/> sends the requests.</summary>
    public void Begin()
    {
        (_number, _mustAsk) = (_number + 1, true);
        _trees.Clear();
        _awaited.Clear();
        _awaited.Add(peer.Self);
        _awaited.UnionWith(peer.Learners
            .Where(l => l.IsSynchronized && peer.Configuration.CanLead(l.Server))
            .Select(l => l.Server));
    }

    /// <summary>Sends the requests of a survey that has begun in this step.</summary>
    public void Flush(List<Effect> effects)
    {
        if (!_mustAsk)
        {
            return;
        }

        _mustAsk = false;
        effects.Add(new ReplicaEffect.DescribeLedTrees(peer.Self, _number));
        foreach (var learner in _awaited.Where(s => s != peer.Self).Order())
        {
            peer.SendApplication(learner, Encode(ForwardingMessageKind.SurveyTrees, _number, []), effects);
        }
    }

    /// <summary>Passes the host's answer to the server that has asked.</summary>
    public void OnDescribed(ServerId asker, long survey, IReadOnlyList<LedTree> trees, List<Effect> effects)
    {
        if (asker == peer.Self)
        {
            Add(asker, survey, trees);
        }
        else if (asker == peer.Leader)
        {
            peer.SendApplication(asker, Encode(ForwardingMessageKind.LedTrees, survey, trees), effects);
        }
    }

    /// <summary>Handles a message of another server. Returns false if it is not meant for this class.</summary>
    /// <exception cref="FormatException">The message is malformed.</exception>
    public bool TryReceive(ServerId from, ReadOnlySpan<byte> message, List<Effect> effects)
    {
        var leads = peer.Role == ReplicaRole.Leading;
        var kind = leads ? ForwardingMessageKind.LedTrees : ForwardingMessageKind.SurveyTrees;
        if (message.IsEmpty || message[0] != (byte)kind)
        {
            return false;
        }

        var reader = new CompactReader(message[1..]);
        var survey = reader.Fixed64("survey");
        var trees = new LedTree[reader.Count(smallest: 18, int.MaxValue, "trees")];
        for (var i = 0; i < trees.Length; i++)
        {
            trees[i] = LedTree.Read(ref reader);
        }

        reader.ExpectEnd("a survey of trees");
        if (kind == ForwardingMessageKind.SurveyTrees)
        {
            effects.Add(new ReplicaEffect.DescribeLedTrees(from, survey));
        }
        else
        {
            Add(from, survey, trees);
        }

        return true;
    }

    private static ReadOnlyMemory<byte> Encode(ForwardingMessageKind kind, long survey, IReadOnlyList<LedTree> trees)
    {
        var output = new ArrayBufferWriter<byte>();
        var writer = new CompactWriter(output);
        writer.Byte((byte)kind);
        writer.Fixed64(survey);
        writer.Unsigned((uint)trees.Count);
        foreach (var tree in trees)
        {
            tree.Write(writer);
        }

        return output.WrittenMemory;
    }

    private void Add(ServerId server, long survey, IReadOnlyList<LedTree> trees)
    {
        if (survey == _number && _awaited.Remove(server))
        {
            _trees.AddRange(trees);
        }
    }
}

using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.Start;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// Drives the <see cref="TreeSet"/> of one process. The tree with replicas is never deleted or lost, so this host adds
/// it to the lists. The trees of <see cref="TreeAdministrator"/> have only directories.
/// </summary>
internal sealed class TreeSetHost(PairServer root, PairSimulation world, HashSet<ListedTree> directories)
{
    private readonly TreeSet _set = new(directories);
    private readonly List<ListedTree> _running = [];
    private readonly int _incarnation = root.Incarnation;

    /// <summary>Passes on a list. As in a server, the trees start a little later.</summary>
    public void OnListed(TreeListing listing, bool isOwnDisk)
    {
        var trees = listing.Trees.Where(t => t.Name != "t");
        if (root.Home.OtherTreeCreated is { } created
            && isOwnDisk && (listing.IsCommitted || listing.Recovered != Zxid.Zero))
        {
            trees = trees.Append(new ListedTree("t", created));
        }

        _set.OnListed(listing with { Trees = [.. trees] });
        world.Loop.After(world.Random.Between(EventLoop.Millisecond, 20 * EventLoop.Millisecond), Step);
    }

    private void Step()
    {
        if (!root.Running || root.Incarnation != _incarnation)
        {
            return;
        }

        foreach (var effect in _set.Step(root.Summary.Condition, _running))
        {
            world.Trace.Write(root.Name, $"{effect}");
            switch (effect)
            {
                case TreeEffect.Start({ Name: "t" } tree, var ifEmpty):
                    _running.Add(tree);
                    Start(root.OtherTree!, ifEmpty);
                    break;
                case TreeEffect.Start(var tree, _):
                    _running.Add(tree);
                    directories.Add(tree);
                    break;
                case TreeEffect.Stop(var tree, _):
                    _running.Remove(tree);
                    (tree.Name == "t" ? root.OtherTree : null)?.Crash();
                    break;
                case TreeEffect.SetAside(var tree, var fate):
                    directories.Remove(tree);
                    world.TreeAdministrator.Check(root, tree, fate);
                    break;
                default:
                    throw new InvalidOperationException($"unexpected effect {effect}");
            }
        }
    }

    private static void Start(PairServer replica, EmptyReason ifEmpty)
    {
        // Storage marks only a new directory as that of a new tree, and keeps that mark.
        var (image, isNew) = (replica.Image, ifEmpty == EmptyReason.NothingToRecover);
        if (!replica.IsWitness && image.EmptyReason != EmptyReason.NothingToRecover
            && (!isNew || image.AcceptedEpoch == Epoch.None))
        {
            image.EmptyReason = isNew && image.Lost?.Last > Zxid.Zero
                ? throw new PropertyViolatedException("a tree that has lost its data is not new", replica.Name)
                : ifEmpty;
        }

        replica.Start();
    }
}

/// <summary>Creates trees and deletes some of them. Checks that no other tree disappears without an alarm.</summary>
internal sealed class TreeAdministrator(PairSimulation world, SimRandom random) : PairSession(0, world, random)
{
    private const string Parent = "/zookeeper/trees/";
    private const int MaxTrees = 6;

    private readonly List<string> _wanted = [];
    private int _created;

    /// <inheritdoc/>
    protected override long ThinkTime => Random.Between(1, 500) * EventLoop.Millisecond;

    /// <summary>Called when a server sets the directory of a tree aside.</summary>
    public void Check(PairServer server, ListedTree tree, TreeFate fate)
    {
        if (fate != TreeFate.Lost && _wanted.Contains(Parent + tree.Name))
        {
            throw new PropertyViolatedException("a lost tree raises an alarm", $"{tree} is {fate} at {server.Name}");
        }
    }

    /// <inheritdoc/>
    protected override ClientRequest? Next()
    {
        if (!IsWorking)
        {
            return null;
        }

        if (_wanted.Count < MaxTrees)
        {
            return new ClientRequest { Type = OpCode.Create, Path = $"{Parent}x{++_created}" };
        }

        var path = Random.Pick(_wanted);
        _wanted.Remove(path);
        return new ClientRequest { Type = OpCode.Delete, Path = path };
    }

    /// <inheritdoc/>
    protected override void Answered(ClientRequest request, ReplyHeader header, ref JuteReader body)
    {
        if (request.Type == OpCode.Create && header.Error == ErrorCode.Ok)
        {
            _wanted.Add(request.Path);
        }
    }
}

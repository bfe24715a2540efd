using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tests.Replica.Transactions;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>
/// Tests that an observer sees the states of two trees at the same moment. Steps of several activities alternate at random: transactions over both trees, a client that writes
/// to one tree after the other, disk writes, and the observer itself.
/// </summary>
[Trait("Tier", "Full")]
public sealed class ConsistentCutTests
{
    [Fact]
    public void Trees_that_are_paused_together_form_a_consistent_cut()
    {
        var within = 0;
        for (var seed = 0; seed < 120; seed++)
        {
            within += new RandomTwoTreeRun(seed).Run();
        }

        // The test is meaningful only if some observations happened while a transaction was half complete.
        Assert.InRange(within, 30, int.MaxValue);
    }

    [Theory]
    [InlineData(true, false, false, CommitProtocol.PaxosCommit, true)]
    [InlineData(false, false, false, CommitProtocol.TwoPhase, false)]
    [InlineData(true, true, false, CommitProtocol.TwoPhase, false)]
    [InlineData(true, false, true, CommitProtocol.TwoPhase, true)]
    [InlineData(true, false, true, CommitProtocol.ThreePhase, true)]
    [InlineData(true, false, true, CommitProtocol.PaxosCommit, false)]
    [InlineData(true, false, true, null, false)]
    public void Open_transaction_is_outside_of_a_cut_only_if_all_trees_were_asked_and_none_has_its_commit(
        bool isAsked, bool isCommitted, bool isPatient, CommitProtocol? protocol, bool isConsistent)
    {
        var id = new TransactionId("root", 1, 1);
        PausedTree[] trees = [Paused(new(id, true, false, protocol)), Paused(new(id, false, isCommitted, null))];

        Assert.Equal(
            isConsistent,
            ConsistentCut.IsConsistent(trees, new HashSet<TransactionId>(isAsked ? [id] : []), isPatient));
        Assert.False(
            ConsistentCut.IsConsistent([trees[1] with { IsSettled = false }], new HashSet<TransactionId>(), false));

        static PausedTree Paused(PausedTransaction transaction) =>
            new(default, default, IsSettled: true, [transaction]);
    }

    private sealed class RandomTwoTreeRun
    {
        private const int Transactions = 5;
        private readonly int _seed;
        private readonly Random _random;
        private readonly TestEnsemble[] _trees = [new(1), new(1)];
        private readonly List<TestClient> _clients = [];
        private readonly List<int> _reported = [];
        private readonly Zxid[] _moment = new Zxid[2];
        private int[] _reportedBefore = [];
        private int _rounds;

        public RandomTwoTreeRun(int seed)
        {
            (_seed, _random) = (seed, new Random(seed));
            foreach (var tree in _trees)
            {
                var client = new TestClient(tree[1]).Connect();
                client.Create("/c", "0");
                _clients.Add(client);
            }
        }

        /// <returns>The number of observations that found an incomplete transaction.</returns>
        public int Run()
        {
            var writer = Write().GetEnumerator();
            var finder = FindConsistentCut().GetEnumerator();
            var actors = Enumerable.Range(1, Transactions).Select(n => RunTransaction(n).GetEnumerator()).Append(writer).Append(finder).ToList();
            foreach (var tree in _trees)
            {
                tree[1].ConfirmsWrites = false;
            }

            for (var steps = 0; actors.Count > 1; steps++)
            {
                Assert.True(steps < 20_000, $"seed {_seed}: an operation never completes");
                var actor = actors[_random.Next(actors.Count)];
                if (!actor.MoveNext())
                {
                    actors.Remove(actor);
                }

                var tree = _trees[_random.Next(2)];
                if (_random.Next(3) == 0)
                {
                    tree[1].Confirm();
                }

                if (_random.Next(8) == 0)
                {
                    tree.Advance(1);
                }

                tree.Run();
            }

            Assert.Same(writer, Assert.Single(actors));
            var states = _trees.Select((t, i) => StateOf(t[1], _moment[i])).ToArray();
            var carriedOut = states.Select(s => Enumerable.Range(1, Transactions).Where(n => s.Tree.TryFind(Encoding.UTF8.GetBytes($"/t{n}"), out _)).ToArray()).ToArray();
            Assert.Equal((_seed, string.Join(',', carriedOut[0])), (_seed, string.Join(',', carriedOut[1])));
            Assert.Equal((_seed, 0), (_seed, _reportedBefore.Except(carriedOut[0]).Count()));
            var written = states.Select(s => s.Tree.TryFind("/c"u8, out var node) ? int.Parse(node.Data, CultureInfo.InvariantCulture) : -1).ToArray();
            Assert.True(written[0] - written[1] is 0 or 1, $"seed {_seed}: the client had written {written[0]} and then {written[1]}");
            return _rounds - 1;
        }

        private static ReplicaState StateOf(TestServer server, Zxid at)
        {
            var state = new ReplicaState();
            foreach (var txn in server.Log.Where(t => t.Zxid <= at))
            {
                state.Replay(txn);
            }

            return state;
        }

        private IEnumerable<int> FindConsistentCut()
        {
            for (var wait = _random.Next(60); wait > 0; wait--)
            {
                yield return 0;
            }

            foreach (var tree in _trees)
            {
                tree[1].Step(new ReplicaInput.PauseWrites(9));
                yield return 0;
            }

            var asked = new HashSet<TransactionId>();
            while (true)
            {
                _reportedBefore = [.. _reported];
                var looks = new List<PausedTree>();
                foreach (var tree in _trees)
                {
                    while (tree[1].Core.GetPausedTree(9, asked) is { IsSettled: false })
                    {
                        yield return 0;
                    }

                    looks.Add(tree[1].Core.GetPausedTree(9, asked)!);
                    yield return 0;
                }

                _rounds++;
                if (ConsistentCut.IsConsistent(looks, asked, isPatient: false))
                {
                    (_moment[0], _moment[1]) = (looks[0].LastChange, looks[1].LastChange);
                    break;
                }

                asked.UnionWith(looks.SelectMany(l => l.Transactions).Where(t => t.IsOpen).Select(t => t.Id));
            }

            foreach (var tree in _trees)
            {
                tree[1].Step(new ReplicaInput.ResumeWrites(9));
                yield return 0;
            }
        }

        /// <summary>Repeatedly writes a number to the first tree and, after the reply, the same number to the second tree.</summary>
        private IEnumerable<int> Write()
        {
            for (var i = 1; ; i++)
            {
                foreach (var client in _clients)
                {
                    var xid = client.Send(OpCode.SetData, Frames.SetData("/c", i.ToString(CultureInfo.InvariantCulture)));
                    while (client.Received.TrueForAll(r => r.Xid != xid))
                    {
                        yield return 0;
                    }
                }
            }
        }

        private IEnumerable<int> RunTransaction(int number)
        {
            var payload = TransactionLogProbe.Operations((OpCode.Create, Frames.Create($"/t{number}")));
            var votes = new List<(TestServer Tree, long Ticket)>();
            foreach (var tree in _trees)
            {
                votes.Add((tree[1], tree[1].Prepare(number, payload)));
                yield return 0;
            }

            foreach (var (tree, ticket) in votes)
            {
                while (tree.VoteOf(ticket) is null)
                {
                    yield return 0;
                }

                Assert.Equal("Yes", tree.VoteOf(ticket));
                for (var written = tree.WritePrepared(number, payload); tree.AnswerTo(written) is null;)
                {
                    yield return 0;
                }
            }

            // The coordinator's tree is the first.
            var decided = new KeyedTransactionRecord(TransactionLogProbe.Id(number), TransactionRole.Coordinator, new TransactionRecord.Decided(Decision.Commit, TransactionLogProbe.Descriptor, string.Empty));
            for (var ticket = _trees[0][1].Write(decided); _trees[0][1].AnswerTo(ticket) is null;)
            {
                yield return 0;
            }

            _reported.Add(number);
            foreach (var tree in _trees.OrderBy(_ => _random.Next()))
            {
                for (var ticket = tree[1].WriteDecision(number); tree[1].AnswerTo(ticket) is null;)
                {
                    yield return 0;
                }

                for (var ticket = tree[1].Finish(number, commit: true); tree[1].AnswerTo(ticket) is null;)
                {
                    yield return 0;
                }
            }
        }
    }
}

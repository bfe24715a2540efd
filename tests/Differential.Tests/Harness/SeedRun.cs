using System.Globalization;
using System.Text;
using GrainKeeper.Differential.Tests.Wire;
using GrainKeeper.Differential.Tests.Workload;

namespace GrainKeeper.Differential.Tests.Harness;

/// <summary>
/// The run of one seed: clients take turns, and send the same requests to both servers. A client sends a few requests at once, and
/// waits for the answers before the next client's turn. A client that has seen a change receives the events of that change before the
/// answer to any later request. The frames that each client receives, including events, and their order are therefore deterministic.
/// </summary>
internal sealed class SeedRun : IDisposable
{
    private const int Clients = 4;

    // Longer than the run of all seeds. A session that a client has abandoned must not expire during a later seed, because each server would expire it at a different time.
    private const int Timeout = ServerPair.SessionTimeout;
    private const int RememberedSteps = 12;
    private const string Unimplemented = " err=-6";
    private readonly Random _random;
    private readonly (ComparedServer Reference, ComparedServer Ours) _sides;
    private readonly ClientPair[] _seats;
    private readonly RandomRequestGenerator _maker;
    private readonly Queue<string> _story = new();
    private readonly string _root;
    private int _requests;

    public SeedRun(long seed, ComparedServer reference, ComparedServer ours)
    {
        _random = new Random(unchecked((int)(seed ^ (seed >> 32))));
        _root = "/seed" + seed.ToString(CultureInfo.InvariantCulture) + "-" + Guid.NewGuid().ToString("N")[..8];
        _sides = (reference, ours);
        _seats = [.. Enumerable.Range(0, Clients).Select(n => new ClientPair(n, new Client(reference), new Client(ours)))];
        _maker = new RandomRequestGenerator(_random, new Paths(_random, _root));
    }

    /// <summary>The number of events and answers compared.</summary>
    public long Frames { get; private set; }

    /// <summary>The number of events among them.</summary>
    public long Events { get; private set; }

    /// <summary>Runs the seed.</summary>
    /// <exception cref="DifferenceException">The servers' answers differ.</exception>
    public void Run(int requests)
    {
        Begin();
        foreach (var clientPair in _seats)
        {
            Open(clientPair);
        }

        while (_requests < requests)
        {
            Step(_seats[_random.Next(Clients)]);
        }

        foreach (var clientPair in _seats)
        {
            // All pending events arrive before this answer.
            Ask(clientPair, [RandomRequestGenerator.Ping()]);
            Ask(clientPair, [_maker.Plain(Operation.CloseSession)], ends: true);
        }
    }

    public void Dispose()
    {
        foreach (var clientPair in _seats)
        {
            clientPair.Reference.Dispose();
            clientPair.Ours.Dispose();
        }
    }

    private void Begin()
    {
        foreach (var comparedServer in new[] { _sides.Reference, _sides.Ours })
        {
            using var client = new Client(comparedServer);
            comparedServer.Begin(0);
            client.ConnectNew(Timeout, false);
            client.ReadConnected("root", isNew: true);
            var create = new IndependentJuteWriter().Text(_root).Bytes([]).Int(1).Int(31).Text("world").Text("anyone").Int(0).ToArray();
            var requests = new[] { new WireRequest(1, Operation.Create2, create, "root"), _maker.Plain(Operation.CloseSession) };
            client.Send(requests);
            var answers = client.ReadAnswers(requests);
            if (!long.TryParse(answers[0].Split("czxid=+")[^1].Split(' ')[0], CultureInfo.InvariantCulture, out var zxid))
            {
                throw new DifferenceException($"{comparedServer.Name} did not create the root of the seed: {answers[0]}");
            }

            comparedServer.Begin(zxid);
        }
    }

    private void Step(ClientPair clientPair)
    {
        switch (_random.Next(100))
        {
            case < 84:
                Ask(clientPair, [.. Enumerable.Range(0, _random.Next(1, 13)).Select(_ => _maker.Make())]);
                break;
            case < 94:
                Ask(clientPair, [.. Enumerable.Range(0, _random.Next(0, 6)).Select(_ => _maker.Make()), _maker.MakeLast()], mayEnd: true);
                break;
            case < 95:
                Ask(clientPair, [_maker.MakeAlone()], mayEnd: true);
                break;
            case < 96:
                SetWatches(clientPair, _random.Next(_requests + 1));
                break;
            case < 98:
                Ask(clientPair, [_maker.Plain(Operation.CloseSession)], ends: true);
                Open(clientPair);
                break;
            default:
                Reconnect(clientPair);
                break;
        }
    }

    private void Open(ClientPair clientPair)
    {
        clientPair.Generation++;
        bool? readOnly = _random.Next(4) == 0 ? null : false;
        clientPair.Both(c => c.ConnectNew(Timeout, readOnly));
        Compare($"{clientPair.Label} opens a new session, readOnly={readOnly}", clientPair, c => [c.ReadConnected(clientPair.Label, isNew: true)]);
        clientPair.Both(c => c.ForgetOlder());
    }

    private void Reconnect(ClientPair clientPair)
    {
        var kind = _random.Next(10);
        var what = kind switch { 0 => "with a wrong password", 1 => "from the future", 2 or 3 => "while connected", _ => "after a drop" };
        var seen = kind == 1 ? 1_000_000 : _random.Next(_requests / 4);
        if (kind is not (2 or 3))
        {
            clientPair.Both(c => c.Drop());
        }

        // With its password, a client from the future loses its session only here (RollbackEvidenceTests).
        clientPair.Both(c => c.Reconnect(Timeout, c.ComparedServer.FirstZxid + seen, wrongPassword: kind <= 1, false));
        if (kind == 1)
        {
            Compare($"{clientPair.Label} reconnects {what}", clientPair, c => [c.ReadEnd()]);
            clientPair.Both(c => c.Drop());
            clientPair.Both(c => c.Reconnect(Timeout, 0, wrongPassword: false, false));
        }

        Compare($"{clientPair.Label} reconnects {what}", clientPair, c => [c.ReadConnected(clientPair.Label, isNew: false)]);
        if (kind is 2 or 3)
        {
            Compare($"{clientPair.Label} checks its older connection", clientPair, c => [c.OlderEnded()]);
        }

        if (kind == 0)
        {
            Compare($"{clientPair.Label} after the wrong password", clientPair, c => [c.ReadEnd()]);
            Recover(clientPair);
        }
        else if (_random.Next(3) > 0)
        {
            SetWatches(clientPair, seen);
        }
    }

    private void SetWatches(ClientPair clientPair, int seen)
    {
        Ask(clientPair, [_maker.SetWatches(seen, Probe)]);

        string Probe(WireRequest request)
        {
            clientPair.Both(c => c.Send([request]));
            return Compare($"{clientPair.Label} asks {request}", clientPair, c => c.ReadAnswers([request]))[^1];
        }
    }

    private void Ask(ClientPair clientPair, IReadOnlyList<WireRequest> requests, bool mayEnd = false, bool ends = false)
    {
        _requests += requests.Count;
        if (ends)
        {
            foreach (var other in _seats)
            {
                other.SawSessionEnd = true;
            }
        }

        clientPair.Both(c => c.Send(requests));
        var what = clientPair.Label + " asks\n      " + string.Join("\n      ", requests);
        var answers = Compare(what, clientPair, c => c.ReadAnswers(requests));
        if (ends && answers[^1] != "closed")
        {
            Compare(clientPair.Label + " reads to the end", clientPair, c => [c.ReadEnd()]);
        }

        if (!mayEnd || answers[^1] == "closed")
        {
            if (!ends && answers[^1] == "closed")
            {
                Recover(clientPair);
            }

            return;
        }

        if (answers[^1].Contains(Unimplemented, StringComparison.Ordinal))
        {
            // ZooKeeper closes the connection a moment after this answer, and may or may not read a ping before that.
            Compare(clientPair.Label + " reads to the end", clientPair, c => [c.ReadEnd()]);
            Recover(clientPair);
            return;
        }

        var ping = new[] { RandomRequestGenerator.Ping() };
        clientPair.Both(c => c.Send(ping));
        if (Compare(clientPair.Label + " asks whether it is still connected", clientPair, c => c.ReadAnswers(ping))[^1] == "closed")
        {
            Recover(clientPair);
        }
    }

    /// <summary>Reconnects after a server has closed the connection; the session continues.</summary>
    private void Recover(ClientPair clientPair)
    {
        clientPair.Both(c => c.Drop());
        clientPair.Both(c => c.Reconnect(Timeout, 0, wrongPassword: false, false));
        Compare($"{clientPair.Label} reconnects after its connection was ended", clientPair, c => [c.ReadConnected(clientPair.Label, isNew: false)]);
    }

    private List<string> Compare(string what, ClientPair clientPair, Func<Client, List<string>> read)
    {
        List<string> expected, actual;
        try
        {
            expected = read(clientPair.Reference);
            actual = read(clientPair.Ours);
        }
        catch (Exception e) when (e is TimeoutException or InvalidDataException)
        {
            throw new DifferenceException($"{what}\n{e.Message}\nbefore that:\n{string.Join('\n', _story)}");
        }

        if (clientPair.SawSessionEnd)
        {
            SortDeletions(expected);
            SortDeletions(actual);
            clientPair.SawSessionEnd = expected.TrueForAll(a => a.StartsWith("EVENT", StringComparison.Ordinal));
        }

        Frames += actual.Count;
        Events += actual.Count(a => a.StartsWith("EVENT", StringComparison.Ordinal));
        if (!expected.SequenceEqual(actual))
        {
            throw new DifferenceException(Describe(what, expected, actual));
        }

        _story.Enqueue("  " + what + "\n    " + string.Join("\n    ", actual));
        if (_story.Count > RememberedSteps)
        {
            _story.Dequeue();
        }

        return actual;
    }

    /// <summary>
    /// ZooKeeper deletes the ephemeral nodes of an ended session in the order of a hash set, so the order of these events between two answers is not compared.
    /// </summary>
    private static void SortDeletions(List<string> observed)
    {
        for (var start = 0; start < observed.Count; start++)
        {
            var end = start;
            while (end < observed.Count && observed[end].StartsWith("EVENT", StringComparison.Ordinal))
            {
                end++;
            }

            observed.Sort(start, end - start, StringComparer.Ordinal);
            start = end;
        }
    }

    private string Describe(string what, List<string> expected, List<string> actual)
    {
        var text = new StringBuilder(what).Append('\n');
        for (var i = 0; i < Math.Max(expected.Count, actual.Count); i++)
        {
            var (theirs, ours) = (i < expected.Count ? expected[i] : "nothing", i < actual.Count ? actual[i] : "nothing");
            text.Append(theirs == ours ? $"   both      {ours}\n" : $"   ZooKeeper {theirs}\n   ours      {ours}\n");
        }

        return text.Append("before that:\n").AppendJoin('\n', _story).ToString();
    }
}

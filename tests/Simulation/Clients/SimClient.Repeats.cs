using GrainKeeper.Core.Jute;

namespace GrainKeeper.Simulation.Clients;

/// <content>Repeats requests after a lost connection, as GrainKeeper's own client does.</content>
internal sealed partial class SimClient
{
    /// <summary>Sends the unanswered requests of the last connection again, in the same order. Writes keep their numbers.</summary>
    private void SendAgain()
    {
        var frames = new List<ReadOnlyMemory<byte>>();
        foreach (var lost in _again)
        {
            if (!lost.IsNumbered)
            {
                if (lost.Type != OpCode.CloseSession)
                {
                    frames.Add(Frames.Request(Begin(Workload.Copy(lost))));
                }

                continue;
            }

            lost.SentAgain = true;
            SentAgain++;
            _outstanding.Enqueue(lost);
            _world.Trace.Write(Name, $"asks again {lost}");
            frames.Add(Frames.Request(lost));
        }

        _again.Clear();
        if (frames.Count > 0)
        {
            _lastSent = Loop.Now;
            _connection!.Send(frames);
        }
    }

    private ClientRequest Begin(ClientRequest request)
    {
        request.Client = Number;
        request.Session = Session;
        request.Xid = KeptResults > 0 && request.IsNumbered ? ++_write : ++_xid;
        request.Invoked = Loop.Now;
        _outstanding.Enqueue(request);
        _listener.Invoked(this, request);
        _world.Trace.Write(Name, $"asks {request}");
        return request;
    }
}

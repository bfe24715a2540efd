using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Model;

/// <summary>All requests that clients have sent, by session and number.</summary>
internal sealed class RequestRegistry
{
    private readonly Dictionary<(long Session, int Xid), ClientRequest> _requests = [];
    private readonly List<ClientRequest> _all = [];
    private readonly HashSet<long> _sessions = [];

    /// <summary>All requests, in the order in which they were sent.</summary>
    public IReadOnlyList<ClientRequest> All => _all;

    /// <summary>Adds a request.</summary>
    public void Add(ClientRequest request)
    {
        _requests.Add((request.Session, request.Xid), request);
        _all.Add(request);
        _sessions.Add(request.Session);
    }

    /// <summary>Whether the requests of a session are registered.</summary>
    public bool Knows(long session) => _sessions.Contains(session);

    /// <summary>Finds a request.</summary>
    public ClientRequest? Find(long session, int xid) => _requests.GetValueOrDefault((session, xid));
}

using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Simulation.Clients;

/// <summary>Observes the events of clients and checks them.</summary>
internal interface IClientListener
{
    /// <summary>The client has a new session, or has resumed its session after a reconnect.</summary>
    void Attached(SimClient client, long session, bool isNew, int timeout);

    /// <summary>The client has learned that its session has expired.</summary>
    void Expired(SimClient client);

    /// <summary>A request was sent.</summary>
    void Invoked(SimClient client, ClientRequest request);

    /// <summary>The client has received a reply; without a request it is the reply to a ping or setWatches.</summary>
    void Replied(SimClient client, Zxid zxid, ErrorCode error, ClientRequest? request);

    /// <summary>The server has set the watches of a reconnected client.</summary>
    void WatchesSet(SimClient client, Zxid zxid);

    /// <summary>The client has received a watch event.</summary>
    void Notified(SimClient client, WatchEventType type, string path);
}

using GrainKeeper.Contracts.Monitoring;

namespace GrainKeeper.Grains.Hosting;

/// <summary>The client load of this server in the last minutes. Hosts without client connections do not register it. Thread-safe.</summary>
internal interface ILoadHistory
{
    /// <summary>Returns the last samples.</summary>
    /// <param name="max">The maximum number of samples.</param>
    ServerLoad Read(int max);
}

using System.Globalization;

namespace GrainKeeper.Differential.Tests.Harness;

/// <summary>One of the two servers. Translates its zxids and session ids into numbers that must be equal for both servers.</summary>
internal sealed class ComparedServer(string name, int port)
{
    private readonly Dictionary<long, string> _sessions = [];

    public string Name => name;

    public int Port => port;

    /// <summary>The base zxid of the current seed's run. Zxids are compared relative to it.</summary>
    public long FirstZxid { get; private set; }

    public void Begin(long firstZxid)
    {
        FirstZxid = firstZxid;
        _sessions.Clear();
    }

    public void Learn(long session, string label) => _sessions[session] = label;

    /// <summary>Returns a zxid relative to <see cref="FirstZxid"/>. Older zxids differ between the servers and are not compared.</summary>
    public string Zxid(long zxid) => zxid is 0 or -1 ? zxid.ToString(CultureInfo.InvariantCulture)
        : zxid < FirstZxid ? "old"
        : "+" + (zxid - FirstZxid).ToString(CultureInfo.InvariantCulture);

    public string Session(long id) => id == 0 ? "0" : _sessions.TryGetValue(id, out var label) ? label : "?" + id.ToString("x", CultureInfo.InvariantCulture);
}

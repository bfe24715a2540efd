using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Simulation.Checking;

/// <summary>A server's log as its core knows it: everything that was passed to the disk, durable or not.</summary>
internal sealed class LogView
{
    private readonly List<Zxid> _zxids = [];

    /// <summary>All transactions up to this one are assumed to be in the state.</summary>
    public Zxid Base { get; private set; }

    /// <summary>The last transaction.</summary>
    public Zxid Last => _zxids.Count > 0 ? _zxids[^1] : Base;

    /// <summary>The transactions after the base.</summary>
    public IReadOnlyList<Zxid> Zxids => _zxids;

    /// <summary>Loads the content of a disk.</summary>
    public void Load(DiskImage image)
    {
        _zxids.Clear();
        _zxids.AddRange(image.Log.Select(t => t.Zxid));
        Base = image.LogStart;
    }

    /// <summary>Appends a transaction.</summary>
    public void Append(Zxid zxid) => _zxids.Add(zxid);

    /// <summary>Removes the transactions after a zxid.</summary>
    public void Truncate(Zxid keep)
    {
        var from = FirstAfter(keep);
        _zxids.RemoveRange(from, _zxids.Count - from);
    }

    /// <summary>Replaces everything by a received snapshot.</summary>
    public void Install(Zxid zxid)
    {
        _zxids.Clear();
        Base = zxid;
    }

    /// <summary>Whether the log contains the transaction.</summary>
    public bool Contains(Zxid zxid)
    {
        if (zxid <= Base)
        {
            return true;
        }

        var index = FirstAfter(zxid) - 1;
        return index >= 0 && _zxids[index] == zxid;
    }

    /// <summary>Returns the index of the first transaction after a zxid.</summary>
    public int FirstAfter(Zxid zxid)
    {
        int low = 0, high = _zxids.Count;
        while (low < high)
        {
            var middle = (low + high) / 2;
            if (_zxids[middle] <= zxid)
            {
                low = middle + 1;
            }
            else
            {
                high = middle;
            }
        }

        return low;
    }
}

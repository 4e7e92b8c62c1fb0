// PageStyle: the status page's CSS: light and dark themes, and a phone layout in which table rows become cards.

enum PageStyle {
    static let text = """
        :root{color-scheme:light dark;--bg:#f4f5f7;--card:#fff;--ink:#1c2430;--soft:#5b6675;--line:#e2e6ec;--up:#0b7a3b;
        --upbg:#e3f5ea;--bad:#b3261e;--badbg:#fdeceb;--odd:#8a5300;--oddbg:#fdf3e1;--accent:#2458d3;--graph:#2458d3;--wire:#9fb0c6;--deploy:#8a2bb8}
        @media(prefers-color-scheme:dark){:root{--bg:#11151b;--card:#1a2029;--ink:#e7ebf0;--soft:#9aa7b8;--line:#2b3441;
        --up:#57cf86;--upbg:#12301f;--bad:#ff8d85;--badbg:#3b1715;--odd:#f0b860;--oddbg:#35270f;--accent:#8fb1ff;
        --graph:#7aa2ff;--wire:#51617a;--deploy:#d9a0f5}}
        *{box-sizing:border-box}
        body{font:15px/1.45 system-ui,-apple-system,"Segoe UI",sans-serif;margin:0;background:var(--bg);color:var(--ink)}
        main{max-width:1440px;margin:0 auto;padding:1rem 1.25rem 3rem;font-variant-numeric:tabular-nums}
        .old main{opacity:.45;filter:grayscale(1)}
        h1,h2{margin:0;line-height:1.2}h1{font-size:1.55rem}h2{font-size:1.05rem;margin:1.7rem 0 .6rem}
        h2 small{font-weight:400;color:var(--soft);font-size:.85rem}
        a{color:var(--accent)}.soft{color:var(--soft)}
        .skip{position:absolute;left:-99rem}.skip:focus{left:1rem;top:.5rem}
        header{display:flex;flex-wrap:wrap;gap:.3rem 1rem;align-items:baseline;justify-content:space-between}
        header p{margin:0}.brand{color:var(--accent)}.brand::before{content:"▲ " / ""}[hidden]{display:none!important}
        nav{display:flex;flex-wrap:wrap;gap:.1rem 1rem;flex:1 1 auto;margin-left:1rem}nav a{text-decoration:none;padding:.15rem 0}
        nav a:hover{text-decoration:underline}th[title],dt[title]{text-decoration:underline dotted;text-underline-offset:.2em}
        th[title],dt[title],.mark[title]{cursor:help}.hop .host{color:var(--ink);overflow-wrap:anywhere}
        details{margin-top:1.7rem}summary{font-weight:650;cursor:pointer}details table{margin-top:.7rem}
        .lead{margin:.9rem 0 0;padding:.9rem 1.1rem;border-radius:.7rem;font-size:1.15rem;background:var(--upbg);
        border-left:.4rem solid var(--up)}
        .lead.bad{background:var(--badbg);border-color:var(--bad)}.lead.odd{background:var(--oddbg);border-color:var(--odd)}
        .lead p{margin:0}.lead strong{display:block;font-size:1.3rem;line-height:1.3}.lead strong::first-letter{text-transform:uppercase}
        .lead.bad strong{color:var(--bad)}.lead.odd strong{color:var(--odd)}.lead .soft{font-size:.95rem;margin-top:.3rem}
        .lead span{display:block}.problems span+span::before{content:"– "}
        code{font:.9em ui-monospace,monospace;background:var(--card);border:1px solid var(--line);border-radius:.3rem;padding:0 .3rem}
        .problems{list-style:none;margin:.5rem 0 0;padding:0;display:grid;gap:.35rem}
        .problems li{padding:.45rem 1.1rem;border-radius:.5rem;background:var(--card);border-left:.4rem solid var(--line)}
        .problems .outage{border-color:var(--bad)}.problems .warning{border-color:var(--odd)}
        .way{display:flex;align-items:center;margin:.8rem 0 0;padding:.8rem 1rem;background:var(--card);border:1px solid var(--line);
        border-radius:.7rem;overflow-x:auto}
        .way ul{list-style:none;margin:0 0 0 .9rem;padding:0;position:relative}
        .way ul::before{content:"";position:absolute;left:-.9rem;top:50%;width:.9rem;border-top:2px solid var(--wire)}
        .way li{display:flex;align-items:center;position:relative;padding:.16rem 0}
        .way li::before{content:"";position:absolute;left:0;top:0;bottom:0;border-left:2px solid var(--wire)}
        .way li:first-child::before{top:50%}.way li:last-child::before{bottom:50%}.way li:only-child::before{display:none}
        .way li,.way ul{flex:1 0 auto}.way>ul>li>ul{flex-grow:3}.way>ul>li>ul>li>ul{flex-grow:2}
        .flow{flex:1 0 5.3rem;display:grid;grid-template-rows:1fr auto 1fr;text-align:center;font-size:.76rem;line-height:1.25;
        color:var(--soft);white-space:nowrap}
        .flow i{height:2px;background:var(--wire)}.flow.wide i{height:4px}.flow.widest i{height:6px}
        .flow.idle i{background:none;border-top:2px dotted var(--wire)}.flow.odd i{background:var(--odd)}.flow.bad i{background:var(--bad)}
        .flow.cut i{height:0;background:none;border-top:2px dashed var(--wire)}
        .outcomes{display:flex;flex-wrap:wrap;align-items:baseline;gap:.2rem .9rem;margin:0 0 .6rem;font-size:.88rem}
        .failed{color:var(--odd);font-weight:650}.bad .failed{color:var(--bad)}
        .hop{flex:none;display:block;width:8.2rem;padding:.25rem .65rem;border:1px solid var(--line);
        border-left:.25rem solid var(--up);border-radius:.5rem;background:var(--bg);color:var(--ink);text-decoration:none;line-height:1.3}
        [id^=way-server-]>.hop{width:11.5rem}.hop b{display:block;overflow-wrap:anywhere}.hop small{display:block;color:var(--soft);font-size:.78rem}
        .hop.odd{border-color:var(--odd);background:var(--oddbg)}.hop.bad{border-color:var(--bad);background:var(--badbg)}
        a.hop:hover{border-color:var(--accent)}.way>ul>li>.flow{flex-grow:0}.way>ul>li>.hop{width:10.5rem}
        .way .hop:has(.host){width:auto;min-width:8.2rem;max-width:16rem}
        .way .more{padding-left:5.6rem;font-size:.8rem}.nodes{flex:none;display:grid;grid-template-rows:1fr auto 1fr}.nodes::before{content:""}
        .others .hop{display:flex;justify-content:space-between;align-items:baseline;gap:.4rem;margin-top:.3rem;padding:.1rem .65rem}
        .hop.spare{border-left-color:var(--line)}
        #stale{position:sticky;top:0;z-index:2;margin:0;padding:.6rem 1.25rem;background:#b3261e;color:#fff;font-weight:700;
        text-align:center}
        .facts{display:grid;grid-template-columns:repeat(auto-fit,minmax(8.6rem,1fr));gap:.7rem;margin:.8rem 0 0}
        .facts div{background:var(--card);border:1px solid var(--line);border-radius:.7rem;padding:.65rem .9rem}
        dt{color:var(--soft);font-size:.8rem}dd{margin:0;font-size:1.3rem;font-weight:650}
        dd small{display:block;font-size:.8rem;font-weight:400;color:var(--soft)}dd.bad{color:var(--bad)}
        table{border-collapse:collapse;width:100%;background:var(--card);border:1px solid var(--line);border-radius:.7rem;
        overflow:hidden;font-size:.93rem}
        th,td{text-align:left;padding:.4rem .5rem;border-bottom:1px solid var(--line);vertical-align:middle}
        tbody tr:last-child>*{border-bottom:0}thead th{font-size:.78rem;color:var(--soft);font-weight:600}
        tbody th{font-weight:650}tbody th small{display:block;font-weight:400}tbody th .soft{font-weight:400}#servers{overflow-x:auto}.n{text-align:right;white-space:nowrap}td small{display:block;color:var(--soft)}
        td small.odd{color:var(--odd);font-weight:650}
        td.why{max-width:15rem;overflow-wrap:anywhere;font-size:.88rem}
        .mark{display:inline-block;padding:.05rem .5rem;border-radius:1rem;font-size:.85rem;font-weight:650;
        white-space:nowrap;margin:.06rem .15rem .06rem 0;background:var(--line)}
        .mark.new{background:var(--deploy);color:var(--card)}th .mark{margin-left:.3rem}
        .hop .mark{float:right;margin:0;padding:0 .4rem;font-size:.75rem}
        .mark.up{background:var(--upbg);color:var(--up)}.mark.down{background:var(--badbg);color:var(--bad)}
        .mark.odd{background:var(--oddbg);color:var(--odd)}td.bad{color:var(--bad);font-weight:650}td.odd{color:var(--odd)}
        tr.bad>th:first-child{box-shadow:inset .3rem 0 var(--bad)}tr.odd>th:first-child{box-shadow:inset .3rem 0 var(--odd)}
        svg{display:block}.spark{width:5.5rem;height:1.7rem}.facts .spark{width:100%;height:1.6rem;margin-top:.3rem}
        .spark path{fill:var(--graph);fill-opacity:.2;stroke:var(--graph);stroke-width:1.3;vector-effect:non-scaling-stroke}
        .spark path.e{fill:none;stroke:var(--bad);stroke-width:2.4}
        .charts{display:grid;grid-template-columns:repeat(3,1fr);gap:.7rem;margin-bottom:.6rem;font-size:.75rem;color:var(--soft)}
        figure{display:grid;grid-template-columns:minmax(2.6rem,auto) 1fr;gap:.3rem .4rem;margin:0;padding:.5rem .9rem .4rem;
        background:var(--card);border:1px solid var(--line);border-radius:.7rem}
        figcaption{grid-column:1/-1;margin-bottom:.3rem}figcaption b{color:var(--ink);font-size:.88rem;margin-right:.3rem}
        .x,.y{display:flex;justify-content:space-between}.x{grid-column:2}.y{flex-direction:column;text-align:right;margin:-.5rem 0}
        figure svg{width:100%;height:3.2rem;overflow:visible;border-block:1px solid var(--line);cursor:crosshair}#hour svg{height:5.5rem}
        figure path{color:var(--graph);fill:currentColor;fill-opacity:.2;stroke:currentColor;stroke-width:1.5;vector-effect:non-scaling-stroke}
        path.p50{fill-opacity:.7}path.p99{stroke-opacity:.5}path.gap{color:var(--soft);fill-opacity:.15;stroke:none}
        .failures,.failover,.loss{color:var(--bad)}.handover{color:var(--up)}.deploy{color:var(--deploy)}.change{color:var(--odd)}
        path.failover{stroke-width:2}path.deploy,path.loss{stroke-dasharray:6 3}path.change{stroke-dasharray:2 2}
        .marks{list-style:none;margin:0;padding:0;font-size:.88rem;overflow-wrap:anywhere}.marks time{color:var(--soft)}
        .marks b{display:inline-block;width:7rem;margin-left:.4rem;padding-left:.4rem;border-left:2px solid;line-height:1.1}
        .marks .deploy,.marks .loss{border-left-style:dashed}.marks .change{border-left-style:dotted}#timeline details{margin:0;font-size:.88rem}
        #earlier{margin:0}#earlier summary{padding:.3rem 0;font-size:.88rem}
        #reading{position:fixed;z-index:3;margin:0;padding:.3rem .6rem;width:max-content;max-width:min(28rem,100%);border-radius:.45rem;
        background:var(--ink);color:var(--bg);font-size:.85rem;white-space:pre-line;pointer-events:none}
        .tiles{display:grid;grid-template-columns:repeat(auto-fill,minmax(10.5rem,1fr));gap:.25rem;font-size:.85rem}
        .tiles a{display:flex;gap:.4rem;align-items:baseline;padding:.15rem .5rem;background:var(--card);color:var(--soft);white-space:nowrap;
        border-left:.25rem solid var(--up);border-radius:.3rem;text-decoration:none}.tiles a:hover b{color:var(--accent)}
        .tiles b{flex:1;white-space:normal;overflow-wrap:anywhere;color:var(--ink);font-weight:400}.fold{float:right;padding:0 .5rem}
        .tiles .odd{border-color:var(--odd);background:var(--oddbg)}.tiles .bad{border-color:var(--bad);background:var(--badbg)}
        .rows:has(tr:nth-child(20)),#healthy .tiles{max-height:min(70vh,36rem);overflow-y:auto}
        @media(max-width:899px){.charts{grid-template-columns:1fr;gap:.3rem}}
        .bar{width:100%;height:.5rem;margin-top:.45rem;border-radius:.25rem}.bar .all{fill:var(--line)}.bar .left{fill:var(--up)}
        .bar.low .left{fill:var(--bad)}
        .act{display:none;white-space:nowrap}.live .act{display:inline-flex;gap:.2rem}td[data-t=health]{white-space:nowrap}
        .live .acts-state>.mark{display:none}
        html:not(.live) .acts{display:none}
        button{font:inherit;font-size:.85rem;padding:.2rem .6rem;border-radius:.45rem;border:1px solid var(--line);
        background:var(--bg);color:var(--ink);cursor:pointer}
        button:hover{border-color:var(--accent)}button[aria-pressed=true]{background:var(--line);font-weight:650}
        button[aria-pressed=true]:not([data-act=ready]){background:var(--oddbg);border-color:var(--odd);color:var(--odd)}
        button[aria-disabled=true]{opacity:.5;cursor:default}
        :focus-visible{outline:3px solid var(--accent);outline-offset:2px}
        .events{list-style:none;margin:0;padding:.3rem 0;background:var(--card);border:1px solid var(--line);
        border-radius:.7rem}
        .events li{display:grid;grid-template-columns:6.5rem 6rem 9.5rem 1fr;gap:.2rem .8rem;padding:.22rem .9rem}
        .events time{color:var(--soft)}
        dialog{border:1px solid var(--line);border-radius:.8rem;background:var(--card);color:var(--ink);max-width:27rem;
        width:calc(100% - 2rem);padding:1.2rem}dialog::backdrop{background:#0008}
        dialog label{display:block;margin:.7rem 0;font-size:.9rem}
        dialog label[hidden]{display:none}
        dialog input{display:block;width:100%;font:inherit;padding:.45rem .6rem;margin-top:.2rem;border-radius:.45rem;
        border:1px solid var(--soft);background:var(--bg);color:var(--ink)}
        dialog h2{margin:0}#ask-problem{color:var(--bad);font-weight:600;min-height:1.4em;margin:.4rem 0}
        .go{display:flex;justify-content:flex-end;gap:.6rem}.go button{font-size:1rem;padding:.4rem 1rem}
        .go [name=go]{background:var(--accent);border-color:var(--accent);color:var(--card);font-weight:650}
        #done:empty{display:none}#done{position:fixed;bottom:1rem;left:50%;transform:translateX(-50%);background:var(--ink);
        color:var(--bg);padding:.6rem 1.1rem;border-radius:.7rem;margin:0;max-width:90vw;z-index:3}
        #finder{margin-top:1.2rem;white-space:normal;font-size:.88rem;color:var(--soft)}.live #finder{display:block}
        :is(#finder,#query) input{font:inherit;padding:.3rem .6rem;border-radius:.45rem;border:1px solid var(--soft);background:var(--card);
        color:var(--ink)}#found{margin:.4rem 0 0;padding-left:1.2rem;overflow-wrap:anywhere}
        #query{flex-wrap:wrap;align-items:center;gap:.4rem 1rem;font-size:.88rem}#query input:not([type=checkbox]){width:7rem}
        #requests-note{margin:.5rem 0;font-size:.88rem;color:var(--soft)}#requests .wide{overflow-wrap:anywhere}
        #recent{max-height:min(70vh,26rem);overflow-y:auto}#recent details{margin:0}#recent summary{font-weight:400}
        #busiest{display:grid;grid-template-columns:repeat(auto-fit,minmax(min(34rem,100%),1fr));gap:.7rem}
        #busiest h2{grid-column:1/-1;margin-bottom:0}#busiest table{display:table;background:var(--card);font-size:.85rem}
        #busiest :is(thead,tbody,tr,th,td){display:revert;border-radius:0}#busiest :is(th,td){padding:.25rem .4rem}
        #busiest td::before{display:none}#busiest .n{text-align:right;width:1%}#busiest th.n{white-space:normal}
        @media(min-width:1280px){#busiest th.n{white-space:nowrap}#recent .wide{width:26%}td.why{min-width:6rem}
        #recent [data-t=client]{max-width:10rem;overflow-wrap:break-word}[data-t=health] small{white-space:normal}
        td[data-t=p50],td[data-t=p99]{font-size:.8rem}.again>th,.again>.n{opacity:0}}
        footer{margin-top:1.6rem;color:var(--soft);font-size:.88rem}
        @media(max-width:1279px){table,tbody,tr,th,td{display:block}thead{display:none}table{background:none;border:0}
        tbody tr{background:var(--card);border:1px solid var(--line);border-radius:.7rem;margin-bottom:.6rem;
        padding:.5rem .8rem;display:grid;grid-template-columns:repeat(auto-fit,minmax(8.2rem,1fr));gap:.35rem .8rem;
        overflow:hidden}
        tbody th,tbody td,tbody td.n{border:0;padding:0;text-align:left}tbody th{grid-column:1/-1;font-size:1.1rem}
        tr.bad>th:first-child,tr.odd>th:first-child{box-shadow:none}tr.bad{border-left:.35rem solid var(--bad)}
        td.wide,td.acts,td.acts-state{grid-column:1/-1}td[data-t]::before{content:attr(data-t);display:block;font-size:.75rem;
        color:var(--soft);font-weight:400}button{font-size:1rem;padding:.4rem .8rem}
        .events li{grid-template-columns:6rem 1fr;padding:.4rem .9rem;border-bottom:1px solid var(--line)}
        .events li>:last-child{grid-column:1/-1}.spark{width:100%}main{padding:.8rem}}
        @media(max-width:1099px){.way{display:block;overflow:hidden;padding:.6rem .8rem}.way ul{margin:0 0 0 .7rem}.way ul::before{display:none}
        .way li{flex-wrap:wrap;padding:.22rem 0 .22rem .9rem}.way li::before,.way li:first-child::before{top:-.2rem;bottom:0}
        .way li:last-child::before{bottom:auto;height:1.25rem}.way li:only-child::before{display:block}
        .way li::after{content:"";position:absolute;left:0;top:1.05rem;width:.8rem;border-top:2px solid var(--wire)}
        .way li>ul{flex:1 1 100%;min-width:0;max-width:calc(100% - .7rem)}.flow{order:1;width:auto;display:flex;gap:.4rem;padding-left:.8rem}.flow i{display:none}
        .way li>ul{order:2}.hop{display:flex;flex-wrap:wrap;flex:0 1 auto;min-width:0;gap:0 .5rem;align-items:baseline;width:auto!important;padding:.1rem .55rem}.way .more{padding-left:.9rem}
        .nodes{display:contents}.nodes::before{display:none}.others{order:2;flex-basis:100%;display:flex;flex-wrap:wrap;gap:0 .4rem;padding-left:1.4rem}}
        @media(max-width:640px){nav{order:1;flex-basis:100%;margin:0;font-size:.85rem;gap:0 .7rem;flex-wrap:nowrap;overflow-x:auto}.facts{grid-template-columns:1fr 1fr}main{display:flex;flex-direction:column}main>*{order:2;min-width:0}main>header,main>.lead,main>.way{order:0}
        main>.problems{order:1}.way:has(.bad,.ill) :is(.spare,.well){display:none}
        .way .ill:not(:has(~.ill))::before{bottom:auto;height:1.25rem}
        tbody tr,.events li{display:flex;flex-wrap:wrap;align-items:baseline;gap:.15rem .7rem;padding:.35rem .7rem}
        tbody tr{margin-bottom:.3rem}tbody th{font-size:1rem;overflow-wrap:anywhere}#servers tbody th{flex-basis:100%}
        tbody th small,td small{display:inline-block;margin-left:.35rem}td:empty,.again>th,.again>.n{display:none}
        td[data-t]::before{display:inline;margin-right:.3rem}td:is([data-t=""],[data-t=state],[data-t=health])::before{display:none}
        td[data-t=health]{white-space:normal}td.why{max-width:none}td .spark{display:inline-block;width:5.5rem;height:1rem}
        td button{font-size:.9rem;padding:.3rem .6rem}.events{font-size:.88rem;overflow-wrap:anywhere}h2{margin-top:1.2rem}
        #recent td:not([data-t=attempts])::before{display:none}#recent .wide{flex-basis:100%}
        #hour svg{height:3.2rem}#servers .charts{grid-template-columns:repeat(3,88%);overflow-x:auto}
        #servers tr:not(.bad):not(.odd)>td:not([data-t=health]):not([data-t="requests/s"]):not(:has(button)){display:none}}
        """
}
